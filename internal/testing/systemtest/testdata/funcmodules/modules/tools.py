from func.minion.modules import disk
from func.minion.modules.command import Command


def run(line: str) -> str:
    return str(Command().run(line)[1])


def has_root() -> bool:
    return "/" in disk.DiskModule().usage(partition="/")
