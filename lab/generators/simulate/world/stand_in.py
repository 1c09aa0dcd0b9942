"""What the script in `hosts/setup/stand_in_run.py` does."""

from contextlib import asynccontextmanager

from etcdpilot.hosts.setup.stand_in_run import SUPERVISE
from etcdpilot.rendering.stand_in_options import CA, CERTIFICATE, KEY, PLACE
from lab.generators.simulate.world.machine import File, Unit


@asynccontextmanager
async def stand_in(host, unit, _pid, ca, certificate, key, *command):
    """The host ends it and starts the member again, also if the command is killed."""
    _directory, program, *flags = command[command.index(SUPERVISE) + 1 :]
    world, machine = host.world, host.machine
    service = machine.service(unit.removesuffix(".service"))
    if service.process is None:
        raise host.failed("its etcd has just ended")
    texts = {CA: ca, CERTIFICATE: certificate, KEY: key}
    files = {f"{PLACE}/{name}": File(text.encode()) for name, text in texts.items()}
    process = None
    try:
        async with host.changing(f"restart {unit} as a stand-in", stops=True):
            data = service.process.data
            world.end_process(service)
            machine.files |= files
            process = machine.new_process(
                Unit(program, tuple(flags), (), "", "root"), world.number(), world.now
            )
            process.data, service.process = data, process
            world.processes.append(process)
        yield
    finally:
        if process is not None and service.process is process:
            world.end_process(service)
            world.start(service)
            world.settle()
        for path in files:
            machine.files.pop(path, None)
