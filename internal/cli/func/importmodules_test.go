package funccmd

import (
	"io/fs"
	"os"
	"strings"
	"testing"
)

func TestImportNotesSubprocess(t *testing.T) {
	for line, want := range map[string]bool{
		"    import subprocess\r":                           true,
		"try: import subprocess":                            true,
		"import os, re as r, subprocess":                    true,
		"from subprocess import Popen":                      true,
		"import sub_process as subprocess":                  false,
		"from func.minion import sub_process as subprocess": false,
		"# import subprocess":                               false,
		"import subprocess\ndominion_text = False":          false,
	} {
		got := moduleJudge{}.judgeFile("m.py", []byte("d.has_key(1)\n"+line+"\n")).advice
		if strings.Contains(got, "2to3; line 2 imports subprocess") != want {
			t.Errorf("the advice on %q is %q; want a note on subprocess: %v", line, got, want)
		}
	}
}

func TestImportNamesEachModuleThatWillNotLoad(t *testing.T) {
	const class = "import func_module\nclass M(func_module.FuncModule):\n    def add(self):\n        "
	tests := []struct{ file, text, failure, advice string }{
		{file: "wraps.py", text: "from command import Command\nimport disk, process as p\n" +
			"from func.minion.modules import (service,\n  rpms)\nfrom modules.users import *\n"},
		{file: "plain.py", text: "import os.path, json\r\nfrom func import utils, logger # log\nfrom codes import X\n" +
			"from certmaster.config import Option\n'''\nimport virt\nprint this\n'''\nx = f('0644', 0o644, 0, 0.755)\n"},
		{file: "shop/__init__.py", text: "PRICE = 1\n"},
		{file: "shop/till.py", text: "import plain\nfrom shop import PRICE\nfrom . import bag\nfrom .bag import X\n"},
		{file: "shop/bag.py", text: class + "pass\n"},
		{file: "vms.py", text: "import os\nimport virt\n", failure: "line 2 imports virt, a part of Func"},
		{file: "wall.py", text: "from iptables.port import Port\n", failure: "imports iptables.port, a part of Func"},
		{file: "inner.py", text: "from func import utils, \\\n index_db\n", failure: "imports func.index_db, a part"},
		{file: "old.py", text: "import os, commands\n", failure: "commands, which only Python 2 has"},
		{file: "mode.py", text: "os.chmod(f, 0644)\n", failure: "line 1 looks like Python 2"},
		{file: "loud.py", text: "if x: print y\n", failure: "line 1 looks like Python 2"},
		{file: "long.py", text: "x = 10L\n", failure: "line 1 looks like Python 2"},
		{file: "other.py", text: "if a <> b: pass\n", failure: "line 1 looks like Python 2"},
		{file: "repr.py", text: "x = `y`\n", failure: "line 1 looks like Python 2"},
		{file: "later.py", text: "def f(a, async=False): pass\n", failure: "line 1 looks like Python 2"},
		{file: "pair.py", text: "def f(self, (a, b)): pass\n", failure: "line 1 looks like Python 2"},
		{file: "web.py", text: "from urllib import urlopen\n", failure: "line 1 looks like Python 2"},
		{file: "new.py", text: "from urllib.request import urlopen\ndef f(a=(1, 2), async_=0): g('`<>`') # 10L\n"},
		{file: "heir.py", text: "from vms import X\n", failure: "it imports vms.py, which will not load"},
		{file: "heirs.py", text: "import heir\n", failure: "it imports heir.py, which will not load"},
		{file: "user.py", text: class + "pass\n", failure: "line 3 defines user.add, which is a built-in method"},
		{file: "careful.py", text: "try:\n    import virt\nexcept ImportError: pass\n", advice: "line 2 imports virt"},
		{file: "ldap.py", text: "import ldap\n", advice: "imports ldap, which the machines must have"},
	}
	var files []oldModuleFile
	for _, test := range tests {
		files = append(files, oldModuleFile{what: "module", name: test.file, text: []byte(test.text)})
	}
	verdicts := judgeModules(files)
	fits := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
	for _, test := range tests {
		if v := verdicts[test.file]; !fits(v.failure, test.failure) || !fits(v.advice, test.advice) {
			t.Errorf("%s: failure %q, advice %q; want %q, %q", test.file, v.failure, v.advice, test.failure, test.advice)
		}
	}
}

func TestImportKnowsOurPythonPackage(t *testing.T) {
	source := os.DirFS("../../../clients/python")
	j := newModuleJudge(nil)
	for _, top := range []string{"func", "certmaster"} {
		err := fs.WalkDir(source, top, func(file string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(file, ".py") && !strings.Contains(file, "/host/") {
				if _, problem, _ := j.resolveImport("m.py", derivePythonName(file)); problem != "" {
					t.Errorf("%s is taken for %s", file, problem)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func FuzzJudgeModule(f *testing.F) {
	f.Add("from . import (a,\n # b\n c as d)\nimport \\\n*,\n")
	f.Fuzz(func(_ *testing.T, text string) {
		moduleJudge{files: map[string]string{"a": "a/__init__.py"}}.judgeFile("a/b.py", []byte(text))
	})
}
