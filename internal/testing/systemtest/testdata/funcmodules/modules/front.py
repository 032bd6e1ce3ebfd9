import importlib
import os
from concurrent.futures import ThreadPoolExecutor

import func_module
import process
import sub_process
import tools
from command import Command

LOADED = Command().exists("/bin/sh")


def explain(function: object, *args: object) -> BaseException:
    try:
        function(*args)
    except Exception as e:
        return e
    raise AssertionError("it was carried out")


class Front(Command):
    def shell(self) -> str:
        return ascii(Command.run(self, r"printf 'out\377'; echo err >&2; exit 3"))

    def others(self) -> str:
        return str([tools.has_root(), len(process.ProcessModule().loadavg()), LOADED])

    def every(self) -> str:
        for name in "copyfile cpu disk getfile hardware mount process rpms service sysctl users yumcmd".split():
            members = vars(importlib.import_module(name)).values()
            (built_in,) = [m for m in members if isinstance(m, type) and issubclass(m, func_module.FuncModule)]
            built_in()
        return "all"

    def moved(self) -> str:
        os.chdir("/usr")
        os.umask(0o077)
        os.environ["MINE"] = "kept"
        explain(process.ProcessModule().loadavg)
        return tools.run("echo $(pwd) $MINE $(umask)")

    def threads(self) -> str:
        with ThreadPoolExecutor(4) as pool:
            return str(list(pool.map(lambda n: int(tools.run(f"echo {n}")), range(12))) == list(range(12)))

    def mistakes(self) -> str:
        kill = process.ProcessModule().kill
        errors = explain(kill), explain(kill, "0"), explain(tools.run, "yes | head -c 3000000")
        return " ".join(type(e).__name__ for e in errors)

    def confined(self) -> str:
        os.seteuid(65534)
        return str(explain(tools.run, "id -u"))

    def forked(self) -> str:
        reader, writer = os.pipe()
        if os.fork() == 0:
            os.write(writer, str(explain(tools.run, "true")).encode())
            os._exit(0)
        os.close(writer)
        return os.read(reader, 200).decode()

    def children(self) -> str:
        line = "for n in 0 1 2 3 4; do test -e /proc/$$/fd/$n && echo $n; done"
        child = sub_process.Popen(line, shell=True, close_fds=False, stdout=sub_process.PIPE)
        return " ".join(child.communicate()[0].split()) + "."

    def secret(self) -> int:
        return len(tools.run("printf hunter2; printf hunter2 >&2"))
