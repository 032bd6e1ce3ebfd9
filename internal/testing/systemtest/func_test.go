//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
)

// funcPython calls a machine with Python's own xmlrpc.client, as docs/migrate/func.md says; only
// the machine's address is given, because there is no DNS here.
const funcPython = `
import http.client, ssl, sys, xmlrpc.client as x
addr, name, home = sys.argv[1:4]
class Connection(http.client.HTTPSConnection):
    def connect(self):
        http.client.HTTPConnection.connect(self)
        self.sock = self._context.wrap_socket(self.sock, server_hostname=name)
class Transport(x.SafeTransport):
    def make_connection(self, host):
        if not self._connection[1]: self._connection = host, Connection(host, context=self.context)
        return self._connection[1]
context = ssl.create_default_context(cafile=home + "/root.crt")
context.load_cert_chain(home + "/cert.pem", home + "/key.pem")
s = x.ServerProxy("https://" + addr, transport=Transport(context=context), allow_none=True)
`

// A program of a site that ran Func calls a machine, on the port on which the overlord
// dials it; what it did is on both logs, also when the machine was killed meanwhile.
func TestFleetFuncFace(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("SKIPPED FuncFace: python3 is not installed")
	}
	s := newSite(t, program.Today(t))
	s.up("--autosign", "m*")
	port, acl := freeport.Address(t, "tcp"), filepath.Join(s.dir, "acl")
	if err := os.Mkdir(acl, 0o700); err != nil {
		t.Fatal(err)
	}
	s.write("acl/site.acl", "operator/al* = test.*, jobs.*, hello.*\n")
	modules, _ := s.modules("m01", false)
	config := s.write("minion.yaml", fmt.Sprintf("listen: '%s'\nfunc: {enabled: true, acl_dir: %s}\nmodules_dir: %s\n", port, acl, modules))
	s.root.run("config", "check", config).exits(0).prints("good")
	m := s.minion("m01", "--config", config)
	s.await(1)
	m.stop()
	s.await(0)
	s.root.run("minions", "set", "m01", "address="+port).exits(0)
	m = s.agent("m01", "--config", config)
	s.await(1) // the overlord dials

	alice := s.user("alice", "DOMINION_TOKEN="+strings.TrimSpace(s.root.run("operator", "add", "alice").exits(0).out.String()))
	alice.run("login", "--overlord", s.address, "--pin", s.pin, "alice").exits(0)
	python := func(program, want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "python3", "-c", funcPython+program, port, "m01", filepath.Join(alice.home, ".config/dominion/alice"))
		if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != want {
			t.Errorf("python: %v\n%s\nwant %s", err, out, want)
		}
	}
	python(`print(s.test.add("foo", "bar"))
try: s.system.listMethods()
except x.Fault as f: print(f.faultString)
id = s.__getattr__("async").test.sleep(600)
print(s.jobs.job_status(id))`, "foobar\n<class 'func.minion.codes.AccessToMethodDenied'>:\n[0, -1]")
	s.root.run("call", "m01", "test.ping").exits(0) // sessions are as ever
	s.until("the overlord's log has the calls", func() bool {
		return strings.Count(s.root.run("audit", "list", "--actor", "minion/m01").exits(0).out.String(), " func.") == 4
	})
	s.root.run("audit", "list", "--action", "func.call").exits(0).prints("minion/m01", "operator/alice from 127.0.0.1:", "called test.add", "called test.sleep")
	s.root.run("audit", "list", "--action", "func.denied").exits(0).prints("called system.listMethods: denied")

	// A module of the site is there as soon as the machine has it.
	s.module(modules, "hello", shellModule("hello", fmt.Sprintf(noTime, 9), `read -r args; echo "{\"text\": \"$(echo "$args" | tr -dc 0-9)\"}"`))
	s.calls("hello.do")
	python(`print(s.hello.do(7), s.hello.do("8"), s.hello.do({"times": 9}), s.hello.do(10)[:2])
print(s.hello.get_method_args()["do"]["args"]["times"]["max"], s.hello.module_description())`,
		"{'text': '7'} {'text': '8'} {'text': '9'} ['REMOTE_ERROR', 'exceptions.TypeError']\n9 A test.")
	s.until("the overlord's log has these", func() bool {
		return strings.Count(s.root.run("audit", "list", "--action", "func.result").exits(0).out.String(), " called hello.do: ") == 4
	})

	m.kill()
	s.await(0)
	m = s.agent("m01", "--config", config)
	s.await(1)
	python(`print(s.jobs.job_status("1.5-minion"), s.test.ping())`, "[2, 0] 1")
	s.until("the overlord's log has the last call", func() bool {
		return strings.Contains(s.root.run("audit", "list", "--action", "func.result").exits(0).out.String(), "test.ping: ok")
	})
	if out := s.root.run("audit", "list", "--action", "func.result").exits(0).out.String(); strings.Contains(out, "test.sleep") || strings.Count(out, "\n") != 6 {
		t.Errorf("the results of calls are\n%s\nwant those of test.add, hello.do and test.ping", out)
	}

	// A guarded change needs its further rights in the access list, and even then a signed order.
	guarded := fmt.Sprintf(`import os
os.chdir(%q)
for more in {"validate": "touch " + os.path.abspath("ran")}, {"restart": ["no-such-unit"]}, {}:
    answer = s.file.write({"path": os.path.abspath("guarded"), "content": "x", **more})
    print(*[why for why in ("access list", "signed order") if why in str(answer)], os.path.exists("ran"), end=";")`, s.dir)
	s.write("acl/site.acl", "operator/al* = file.*\n")
	python(guarded, "access list False;access list False;False;")
	s.write("acl/site.acl", "operator/al* = file.*, command.run\n")
	python(guarded, "signed order False;access list False;False;")

	// The modules of Func, as its programs use them.
	s.write("acl/site.acl", "operator/al* = *\n")
	python(fmt.Sprintf(`import os, base64
file, text = %q, b"\xff" * 70000
print(s.copyfile.copyfile(file, x.Binary(text), 0o600, os.getuid(), os.getgid()), s.getfile.chunkslen(file))
print(b"".join(base64.b64decode(s.getfile.getchunk(n, file)[1]) for n in range(2)) == text)
print(s.process.kill("0")[:3])
print(len(s.process.loadavg()), s.process.info()[-1], "/" in s.disk.usage(), "user" in s.cpu.jiffies()["cpu"])
print(s.mount.list()[0].keys() == {"device", "dir", "type", "options"}, s.portinfo.listenports()[0][1], s.func_getargs.get("getfile", "getchunk"))
print("pid" in s.process.get_method_args()["kill"]["args"], len(s.sysctl.get("kernel.hostname")), s.service.status("nothing")[0])`, filepath.Join(s.dir, "copied")),
		"1 2\nTrue\n['REMOTE_ERROR', 'func.minion.codes.FuncException', 'Killing pid group 0 not permitted']\n5 [] True True\nTrue protocol ['n', 'path']\nTrue 1 REMOTE_ERROR")
	s.root.run("audit", "verify", "--fleet").exits(0)
	m.stop()
}
