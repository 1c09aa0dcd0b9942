"""`completion`: prints the script for the TAB key of a shell."""

import click


@click.command()
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def completion(shell: str) -> None:
    """Print the script for tab completion of commands, options, members and backups.

    \b
    bash:  etcdpilot completion bash \\
               > ~/.local/share/bash-completion/completions/etcdpilot
    zsh:   echo 'eval "$(etcdpilot completion zsh)"' >> ~/.zshrc
    fish:  etcdpilot completion fish > ~/.config/fish/completions/etcdpilot.fish

    Then open a new shell.
    """
    from click.shell_completion import get_completion_class

    found = get_completion_class(shell)
    assert found is not None
    root = click.get_current_context().find_root().command
    click.echo(found(root, {}, "etcdpilot", "_ETCDPILOT_COMPLETE").source())
