//go:build system

package site

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"dominion/call"
	"dominion/internal/testing/fleettest/venv"
	"dominion/internal/testing/fleettest/wait"
	"dominion/module"
)

// newPythonSet makes a Set that can run Func modules, and returns its replacement for /etc/func.
func newPythonSet(t *testing.T) (s *Set, etc string) {
	t.Helper()
	s, etc = newSet(t, func(o *Options) {
		o.FuncModules = map[string][]string{"cpu": {"usage"}}
		o.CallFunc = func(_ context.Context, _ *module.Env, method, _ string) ([]byte, error) {
			return fmt.Appendf(nil, `{"value":%q}`, method), nil
		}
		o.Taken = func(name string) bool { return slices.Contains([]string{"cron", "user", "user.add"}, name) }
	}), t.TempDir()
	s.wait = wait.Patience
	venv.Create(t, s.dir)
	venv.Install(t, s.dir, "../../..", etc)
	return s, etc
}

// writeSource writes a file as a site has it, without an execute bit.
func (s *Set) writeSource(t *testing.T, file, text string) {
	t.Helper()
	path := filepath.Join(s.dir, file)
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path+"~", []byte(text), 0o600))
	must(t, os.Rename(path+"~", path))
}

// class is a Func module with one method.
func class(method, body string) string {
	const form = "import func_module\nclass M(func_module.FuncModule):\n    def %s(self):\n        %s\n"
	return fmt.Sprintf(form, method, body)
}

// wantCall calls a method with the words of a command line. want is its result in JSON, or the end of its error.
func (s *Set) wantCall(t *testing.T, line, want string) {
	t.Helper()
	words := strings.Fields(line)
	m := s.method(t, words[0])
	args, err := module.ParseArgs(m.Schema(), words[1:])
	var out []byte
	if err == nil {
		out, err = m.Run(t.Context(), nil, args)
	}
	if err != nil && !strings.HasSuffix(call.DetailOf(err), want) ||
		err == nil && string(out) != `{"func_result":`+want+"}" {
		t.Errorf("%s = %s, %v; want %s", line, out, err, want)
	}
}

const kitchen = `import codes, os, sys
from func.minion import sub_process
from func.minion.modules import func_module
from func.config import BaseConfig, BoolOption, BytesOption, IntOption, ListOption, Option
print("loading")
class Kitchen(func_module.FuncModule):
    version = "1.2"
    class Config(BaseConfig):
        cook = Option("nobody")
        pots = IntOption(1)
        hot = BoolOption(False)
        menu = ListOption()
        size = BytesOption(0)
    def values(self):
        print("noise"); os.system("echo noise"); self.values.logger.progress(1, 2)
        return None, True, 1.0, 2**40, "é", b"ab", {1: {"k": 0}.keys()}, {2, 1}
    def Mix(self, n, text, force=False, *rest, **more):
        return [n, text, force, rest, more]
    def typed(self, names: list, table: dict, share=0.5):
        return [names, table, share]
    def run(self):
        out = sub_process.Popen(r"printf 'a\n\377'", shell=True, stdout=sub_process.PIPE).communicate()[0]
        return out.split("\n")
    def fail(self, how):
        if how == "func": raise codes.FuncException("burnt")
        if how == "exit": sys.exit(3)
        if how == "die": os._exit(0)
        return {"object": object(), "big": 2**64, "long": "x" * 2**20}[how]
    def hire(self, cook):
        self.options.cook = cook
        return self.save_config()
    @func_module.findout
    def grep(self, word):
        return {self.values: [word], self.run: []}
    @property
    def costly(self): os._exit(1)
    @staticmethod
    def static(): pass
    def _private(self): pass
    def register_method_args(self):
        return {"Mix": {"args": {"n": {"type": "int", "min": 0}}, "description": "Mixes."}}
`

func TestFuncModuleTakesAndGivesAnyValue(t *testing.T) {
	s, etc := newPythonSet(t)
	s.writeSource(t, "kitchen.py", kitchen)
	conf := filepath.Join(etc, "modules/Kitchen.conf")
	s.Load(t.Context(), false)
	s.wantCall(t, "kitchen.hire ann", "true")
	if info, err := os.Stat(conf); err != nil || info.Mode() != 0o600 {
		t.Fatalf("the new configuration file is %v, %v", info, err)
	}
	must(t, os.WriteFile(conf, []byte("[main]\npots: 3 ; many\nhot = Yes\nmenu = a, b\n  c\nsize = 1.5k\n"), 0o600))
	for _, test := range [][2]string{
		{"kitchen.hire 100%", "true"},
		{"kitchen.config_items", `[["cook","100%"],["hot",true],["menu",["a","b","c"]],["pots",3],["size",1536]]`},
		{"kitchen.values", `[null,true,1.0,1099511627776,"é",{"base64":"YWI="},{"1":["k"]},[1,2]]`},
		{"kitchen.mix 1 2", `[1,"2",false,[],{}]`},
		{"kitchen.mix text=a n=1 yes x y more=k=v", `[1,"a",true,["x","y"],{"k":"v"}]`},
		{"kitchen.mix one 2", "expected a whole number"},
		{"kitchen.mix 1", `field "text" is missing; see: dominion modules kitchen.mix`},
		{`kitchen.typed a,b {"k":[1]} 2`, `[["a","b"],{"k":[1]},2.0]`},
		{"kitchen.run", `["a",{"base64":"/w=="}]`},
		{"kitchen.grep SALT", `{"func.minion.modules.kitchen.values":["salt"]}`},
		{"kitchen.fail func", "raised func.minion.codes.FuncException: burnt (at kitchen.py:25)"},
		{"kitchen.fail exit", "raised exceptions.SystemExit: 3 (at kitchen.py:26)"},
		{"kitchen.fail die", "Python exited without a result"},
		{"kitchen.fail object", "raised exceptions.TypeError: cannot marshal <class 'object'> objects"},
		{"kitchen.fail big", "raised exceptions.OverflowError: int exceeds XML-RPC limits"},
		{"kitchen.fail long", "it printed more than 1048576 bytes"},
		{"kitchen.get_method_args", `{"Mix":{"args":{"n":{"type":"int","min":0,"order":0}},"description":"Mixes."}}`},
		{"kitchen.list_methods", `["Mix","config_items","fail","get_method_args","grep","hire","list_methods",` +
			`"module_api_version","module_description","module_version","run","save_config","typed","values"]`},
	} {
		s.wantCall(t, test[0], test[1])
	}
	for name, want := range map[string]module.Effect{"mix": "change", "save_config": "change", "grep": "read"} {
		if got := s.method(t, "kitchen."+name).Effect(); got != want {
			t.Errorf("%s has the effect %s; want %s", name, got, want)
		}
	}
	must(t, os.WriteFile(conf, []byte("[main]\nhunter2\n"), 0o600))
	s.wantCall(t, "kitchen.values", "Kitchen.conf:2: expected KEY = VALUE below a [main] line")
}

func TestFuncModulesHaveFuncsNames(t *testing.T) {
	s, _ := newPythonSet(t)
	ran := filepath.Join(t.TempDir(), "ran")
	for file, text := range map[string]string{
		"shop/__init__.py": "",
		"shop/common.py":   "from func.minion.modules import func_module\nPRICE = 5\n",
		"shop/till.py": "import common\nfrom func.minion.modules.shop.common import PRICE\n" +
			class("Total", "return common.PRICE + PRICE"),
		"cron.py":       class("tidy", "return 1"),
		"heir.py":       "from cron import M\nclass Heir(M):\n    dominion_effects = {'tidy': 'destroy'}\n",
		"script.py":     fmt.Sprintf("open(%q, 'w')\n", ran),
		"plain/tool.py": class("do", "pass"),
	} {
		s.writeSource(t, file, text)
	}
	s.Load(t.Context(), false)
	if got, want := s.reasons(), "func_cron: \nheir: \nshop_till: \n"; got != want {
		t.Errorf("the modules are\n%swant\n%s", got, want)
	}
	s.wantCall(t, "shop_till.total", "10")
	s.wantCall(t, "func_cron.tidy", "1")
	if m := s.method(t, "heir.tidy"); m.Effect() != module.Destroy {
		t.Errorf("heir.tidy has the effect %s", m.Effect())
	}
	if got := s.method(t, "shop_till.total").Schema().FuncName; got != "shop.till.Total" {
		t.Errorf("Func's name is %q", got)
	}
	if _, err := os.Stat(ran); err == nil {
		t.Error("a file that does not mention Func was run")
	}
	// A file that a module imports is checked at each call.
	must(t, os.Chmod(filepath.Join(s.dir, "shop/common.py"), 0o666))
	s.wantCall(t, "shop_till.total", "repeat the call")
	if want := "shop/common.py: the file is writable by others"; !strings.Contains(s.find("shop/till.py").reason, want) {
		t.Errorf("the reasons are\n%swant %s", s.reasons(), want)
	}
}

func TestBrokenFuncModuleTellsNextStep(t *testing.T) {
	s, _ := newPythonSet(t)
	s.write(t, "twin", script("twin", ""))
	tests := []struct{ file, text, want string }{
		{"old.py", class("do", `print "x"`), "old.py:4: this is not Python 3"},
		{"needy.py", "import needy\n" + class("do", "pass"), "needy.py:1: No module named 'needy'; install it"},
		{"cpu.py", class("do", "pass"), "the Func module cpu is built into the agent"},
		{"user.py", class("add", "pass"), "built-in method user.add; rename"},
		{"twin.py", class("do", "pass"), "twin and twin.py both define the module twin"},
		{"cases.py", class("do", "pass") + "    Do = do\n", "cases.do appears twice"},
		{"open.py", class("do", "pass"), "open.py: the file is writable by others"},
		{"wide/__init__.py", class("do", "pass"), "insecure directory"},
	}
	for _, test := range tests {
		s.writeSource(t, test.file, test.text)
	}
	must(t, os.Chmod(filepath.Join(s.dir, "open.py"), 0o664))
	must(t, os.Chmod(filepath.Join(s.dir, "wide"), 0o775))
	s.Load(t.Context(), false)
	for _, test := range tests {
		if e := s.find(test.file); e == nil || !strings.Contains(e.reason, test.want) {
			t.Errorf("%s lacks the reason %q:\n%s", test.file, test.want, s.reasons())
		}
	}
}

func TestFuncModuleWaitsForPythonAndPackage(t *testing.T) {
	s := newSet(t, nil)
	s.wait = wait.Patience
	s.writeSource(t, "rack.py", class("do", "return 1"))
	wantReason := func(want string) {
		t.Helper()
		if s.Load(t.Context(), true); !strings.Contains(s.reasons(), want) {
			t.Errorf("%swant %s", s.reasons(), want)
		}
	}
	must(t, os.Mkdir(filepath.Join(s.dir, ".venv"), 0o700))
	wantReason("install Python 3.9 or newer")
	venv.Create(t, s.dir)
	wantReason("install python3-dominion or the wheel")
	venv.Install(t, s.dir, "../../..", t.TempDir())
	wantReason("rack: \n")
	for _, dir := range []string{".venv/bin", ".venv/lib"} {
		must(t, os.Chmod(filepath.Join(s.dir, dir), 0o777))
		s.wantCall(t, "rack.do", dir+": it is writable by others (mode 0777); fix it with chmod go-w")
		must(t, os.Chmod(filepath.Join(s.dir, dir), 0o755))
	}
}

func TestFuncModuleIsPushedAndRemoved(t *testing.T) {
	s, _ := newPythonSet(t)
	push := func(name, text string) (InstallOut, error) {
		return s.install(t.Context(), nil, InstallIn{Name: name, Content: []byte(text), Digest: DigestOf([]byte(text))})
	}
	for _, step := range []struct {
		text, files string
		changed     bool
	}{
		{script("rack", "# It replaces a func_module."), "rack", true},
		{class("do", "return 1"), "rack.py", true},
		{class("do", "return 1"), "rack.py", false},
		{"#!/usr/bin/false\n" + class("do", "return 2"), "rack.py", true},
	} {
		out, err := push("rack", step.text)
		files, _ := filepath.Glob(filepath.Join(s.dir, "rack*"))
		if err != nil || out.Changed != step.changed || len(files) != 1 || filepath.Base(files[0]) != step.files {
			t.Fatalf("push of %q = %+v, %v, with the files %q", step.text, out, err, files)
		}
	}
	if _, err := push("rack", class("do", `print "x"`)); err == nil || !strings.Contains(err.Error(), "not Python 3") {
		t.Errorf("push of Python 2 = %v", err)
	}
	if _, err := push("cron", script("cron", "# func_module")); err == nil {
		t.Error("a program took a built-in name")
	}
	s.wantCall(t, "rack.do", "2")
	if out, err := s.remove(t.Context(), nil, RemoveIn{Name: "rack"}); err != nil || !out.Changed || s.reasons() != "" {
		t.Errorf("remove = %+v, %v, and left %s", out, err, s.reasons())
	}
}

func TestChangeInFuncPackageIsNoticed(t *testing.T) {
	s, _ := newPythonSet(t)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { s.Run(ctx, nil) })
	s.writeSource(t, "shop/__init__.py", "")
	for _, method := range []string{"one", "two"} {
		s.writeSource(t, "shop/till.py", class(method, "pass"))
		wait.Until(t, "the method is offered", func() bool {
			_, ok := s.table(t).Lookup("shop_till." + method)
			return ok
		})
	}
}

func TestFuncModuleWithSubprocessIsWarnedUntilItChooses(t *testing.T) {
	s, _ := newPythonSet(t)
	s.writeSource(t, "shell.py", "import os\nimport subprocess\nsay = lambda: subprocess.check_output(['echo'])\n")
	source := "import shell, xmlrpc.client\n" +
		class("get", `return {"out": [shell.say()]}, b"\xff", xmlrpc.client.Binary(b"ab")`)
	s.writeSource(t, "undecided.py", source)
	s.writeSource(t, "text.py", source+"    dominion_text = True\n")
	s.writeSource(t, "binary.py", source+"    dominion_text = False\n")
	s.writeSource(t, "renamed.py", "import sub_process as subprocess\n"+class("get", "subprocess.check_output([])"))
	s.writeSource(t, "unrelated.py", "import sub_process as subprocess\n"+class("get", "pass"))
	s.Load(t.Context(), false)

	const rest = `,{"base64":"/w=="},{"base64":"YWI="}]`
	s.wantCall(t, "undecided.get", `[{"out":[{"base64":"Cg=="}]}`+rest)
	s.wantCall(t, "binary.get", `[{"out":[{"base64":"Cg=="}]}`+rest)
	s.wantCall(t, "text.get", `[{"out":["\n"]}`+rest)

	list, err := s.list(t.Context(), nil, ListIn{})
	must(t, err)
	want := map[string]string{
		"undecided": "line 2 of shell.py imports subprocess", "renamed": "line 5 of renamed.py calls check_output",
	}
	for _, m := range list.Modules {
		if got, _, _ := strings.Cut(m.Warning, ","); got != want[m.Name] {
			t.Errorf("%s has the warning %q", m.Name, m.Warning)
		}
	}
}

func TestFuncModuleCanUseAPoolOfProcesses(t *testing.T) {
	s, _ := newPythonSet(t)
	source := "import multiprocessing\ndef double(n): return 2 * n\n" +
		class("get", "with multiprocessing.Pool(1) as pool: return pool.map_async(double, [1, 2]).get(60)")
	s.writeSource(t, "plain.py", source)
	s.writeSource(t, "chosen.py", source+"multiprocessing.set_start_method('fork')\n")
	s.Load(t.Context(), false)

	s.wantCall(t, "plain.get", "[2,4]")
	s.wantCall(t, "chosen.get", "[2,4]")
}

func TestOnlyTheHostCallsBuiltInModules(t *testing.T) {
	s, _ := newPythonSet(t)
	s.writeSource(t, "heir.py", "from cpu import CpuModule\nclass Heir(CpuModule):\n"+
		"    def get(self): return self.usage()\n")
	// An older package lets its children inherit the pipes.
	s.writeSource(t, "child.py", "import os\n"+class("get",
		`os.set_inheritable(3, True); os.set_inheritable(4, True); `+
			`return os.system("""echo '{"method":"cpu.usage"}' >&3; read answer <&4""") == 0`))
	s.Load(t.Context(), false)

	s.wantCall(t, "heir.get", `"cpu.usage"`)
	s.wantCall(t, "child.get", "false")
}
