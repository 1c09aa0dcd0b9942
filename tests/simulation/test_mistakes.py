"""What a user gets for a typing error."""


def test_a_mistyped_backup_is_an_error_of_the_user_that_names_the_nearest(begin):
    user = begin()
    name = user.type("backup save").text.partition("name: ")[2].split()[0]
    for word in (name[:-1], "nope"):
        refused = user.type(f"restore {word}")
        assert refused.code == 2 and "There is no backup" in refused.text
        assert name in refused.text.partition("\n")[2]
    assert user.type(f"restore {name}").code == 0


def test_a_misspelled_option_of_etcd_stops_changes_but_not_a_look(begin):
    user = begin()
    with user.site.editing() as document:
        document["etcd"]["options"] = {"snapshot-cuont": 5000}
    for command in ("status", "doctor", "logs etcd-0", "member list"):
        looked = user.type(command)
        assert looked.code in (0, 1) and looked.text.count("snapshot-cuont") == 1, looked.text
    assert [user.type(each).code for each in ("plan", "apply", "restart")] == [2, 2, 2]


def test_a_mistake_in_the_file_leaves_a_way_to_a_diagnosis(begin):
    user = begin()
    with user.site.editing() as document:
        document["backup"]["schedul"] = "daily"
    assert "Does it serve?" in user.type("doctor --details").text
    with user.site.editing() as document:
        document["tsl"] = {}
    for command in ("doctor", "repair"):
        refused = user.type(command)
        assert refused.code == 2 and user.members[2]["host"] in refused.text.split("--host")[1]


def test_an_empty_list_of_recipients_is_reported_by_a_plan_and_by_a_backup(begin):
    user = begin()
    with user.site.editing() as document:
        document["backup"] = {"encrypt-to": None}
    for command in ("plan", "backup save"):
        assert "backups are not encrypted" in " ".join(user.type(command).text.split())


def test_the_journal_names_the_command_of_each_step(begin):
    user = begin()
    user.type("restart --member etcd-1")
    commands = [line for line in user.type("journal").text.splitlines() if line.endswith(":")]
    assert commands == ["apply:", "restart:"]
