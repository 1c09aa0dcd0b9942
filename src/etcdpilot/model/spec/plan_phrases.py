"""The phrases of plans that differ between platforms. They are shown, and never compared."""

from msgspec import Struct


class Wording(Struct, frozen=True):
    # Parts of sentences.
    data_is_kept: str
    data_is_kept_in_place: str
    same_place: str
    reach_machine: str
    # Templates for the descriptions of steps.
    set_aside: str
    set_aside_title: str
    aside_place: str
    set_all_aside: str
    uninstall: str


FOR_HOSTS = Wording(
    data_is_kept="renamed",
    data_is_kept_in_place="renamed, which stays on the hosts",
    same_place="on the same host",
    reach_machine="Start the host, or correct its address in the cluster file",
    set_aside="rename the data of {member} in {path}",
    set_aside_title="rename the old data of {member}",
    aside_place="{path}.aside-*",
    set_all_aside="rename the data directories of {members}: their names get the suffix .{suffix}",
    uninstall="remove the service, configuration, certificates and unused etcd binaries of {members} from {hosts}",
)

FOR_PODS = Wording(
    data_is_kept="set aside",
    data_is_kept_in_place="set aside",
    same_place="under the same name",
    reach_machine="Start the node",
    set_aside="label the old volume of {member} as set aside",
    set_aside_title="label the old volume of {member} as set aside",
    aside_place="its old PersistentVolumeClaim, labelled as set aside",
    set_all_aside="label the volumes of {members} as set aside; none is deleted",
    uninstall="delete the StatefulSet, the settings and the certificates of {members}",
)
