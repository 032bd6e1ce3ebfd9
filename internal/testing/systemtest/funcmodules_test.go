//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/partner"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/venv"
)

// funcModulesScript calls the modules of testdata/funcmodules on the machine s.
const funcModulesScript = `
print(s.shelves.list("t"), repr(s.greeting.say("Ann")), s.shop.till.addUp(6))
error = s.shop.till.addUp(-1)
print(error[:3], "shop/till.py:17" in error[3])
print(s.shop.till.addUp("x")[1], s.shop.till.addUp()[:2], s.shelves._secret()[0])
first, others, types = s.shelves.echo(None, "1", 2.0, x.Binary(b"\xff"), {"a": [None, True]})
print(first, others[:2], others[2].data, others[3], types)
print(s.greeting.module_version(), s.greeting.get_method_args()["say"]["args"]["name"]["order"], s.shop.till.grep("x"))
print([name for name in s.system.list_methods() if "till.a" in name], s.func_getargs.get("shop.till", "addUp"))
`

const funcModulesOutput = `['tea', 'toast'] 'Ahoy Ann' 42
['REMOTE_ERROR', 'func.minion.codes.FuncException', 'no refunds'] True
exceptions.ValueError ['REMOTE_ERROR', 'exceptions.TypeError'] REMOTE_ERROR
None ['1', 2.0] b'\xff' {'a': [None, True]} ['NoneType', 'str', 'float', 'Binary', 'dict']
1.2.3 0 {}
['shop.till.addUp'] ['count']
`

// startFuncMachine starts today's agent with the modules of testdata/funcmodules, and returns the address of its
// XML-RPC interface. In a mount namespace, it has their configuration files at /etc/func.
func (s *site) startFuncMachine(name string) (address string) {
	t := s.t
	if os.Getuid() != 0 {
		t.Skip("SKIPPED: a mount namespace needs root")
	}
	files := filepath.Join(s.dir, name+".files")
	s.shell(fmt.Sprintf("umask 022; cp -r --no-preserve=mode %s/internal/testing/systemtest/testdata/funcmodules %s; cd %[2]s; "+
		"mkdir upper acl; mv etc upper/func; echo 'operator/alice = *' >acl/site.acl", program.Source(t), files))
	venv.Create(t, files+"/modules")
	venv.Install(t, files+"/modules", program.Source(t), "")
	address = freeport.Address(t, "tcp")
	config := s.write(name+".yaml", fmt.Sprintf("listen: '%s'\nfunc: {enabled: true, acl_dir: %s/acl}\n"+
		"modules_dir: %[2]s/modules\n", address, files))
	s.process(name, "unshare", "-m", "sh", "-ec", `mount --bind "$0" /etc; exec "$@"`, files+"/upper", program.Today(t),
		"minion", "--state", filepath.Join(s.dir, name), "--name", name, "--config", config, "--pin", s.pin,
		"--overlord", s.address)
	return address
}

// callFuncModules calls them from the top, two overlords above the machine low-1.
func callFuncModules(top *site) {
	t := top.t
	top.calls("shop_till.addup")
	top.root.run("map", "build").exits(0)
	top.root.run("links", top.dir).exits(0)
	old := top.user("func", "DOMINION_STATE="+top.state)
	old.binary = filepath.Join(top.dir, "func")
	old.do("low-1 call --delegate shelves list t").prints("['tea', 'toast']")
	old.do("low-1 call --delegate greeting say Ann").prints("'Ahoy Ann'")
	old.do("low-1 call --delegate shop.till addUp 6").prints("'low-1': 42")
	old.run("low-1", "call", "--delegate", "--", "shop.till", "addUp", "-1").exits(3).
		prints("REMOTE_ERROR", "no refunds")

	const client = "import xmlrpc.client as x, func.overlord.client as fc\n" +
		"s = fc.Overlord('low-1', delegate=True, noglobs=True)\n"
	script := strings.Replace(funcModulesScript, "s.shelves._secret()", "s.run('shelves', '_secret', [])", 1)
	c := top.python(filepath.Join(program.Source(t), "clients/python")).run("-c", client+script)
	if diff := cmp.Diff(funcModulesOutput, c.out.String()); diff != "" {
		t.Errorf("Func's client (-want +got):\n%s%s", diff, c.err)
	}

	top.root.do("call --delegate low-1 shop_till.addup 6").prints("func_result: 42")
	top.root.do("call --delegate low-1 greeting.say name=Bob").prints("func_result: Ahoy Bob")
	top.root.run("call", "--delegate", "low-1", "shop_till.addup", "count=-1").exits(3).
		tells("raised func.minion.codes.FuncException: no refunds (at shop/till.py:17)")
}

// Modules that were written for Func answer all of its callers, unchanged.
func TestFleetSiteFuncModules(t *testing.T) {
	t.Parallel()
	top := newSite(t, program.Today(t))
	top.up("--name", "top")
	low := top.sub(top, "mid").sub(top, "low")
	address := low.startFuncMachine("low-1")
	callFuncModules(top)
	checkWrappers(top)

	const inBackground = `id = s.__getattr__("async").greeting.say("Bob")
while s.jobs.job_status(id)[0] == 0: __import__("time").sleep(0.05)
print(s.jobs.job_status(id), s.jobs.get_progress(id))`
	out, err := exec.CommandContext(t.Context(), partner.Python(), "-c", funcPython+funcModulesScript+inBackground,
		address, "low-1", filepath.Join(top.login("alice").home, ".config/dominion/alice")).CombinedOutput()
	if diff := cmp.Diff(funcModulesOutput+"[1, 'Ahoy Bob'] [1, 1]\n", string(out)); diff != "" || err != nil {
		t.Errorf("XML-RPC: %v (-want +got):\n%s", err, diff)
	}
}

// Overlords of the last release pass on the schemas, arguments and results of such modules.
func TestFleetReleasedPassFuncModules(t *testing.T) {
	t.Parallel()
	top := newSite(t, program.LastRelease(t))
	top.up("--name", "top")
	top.sub(top, "mid").sub(top, "low").startFuncMachine("low-1")
	top.install(program.Today(t)) // Only the commands are new.
	callFuncModules(top)
}

// checkWrappers calls the module front of testdata/funcmodules, which imports Func's built-in modules.
func checkWrappers(top *site) {
	for method, want := range map[string]string{
		"shell":    "(3, 'out\\udcff', 'err\\n')",
		"others":   "[True, 5, True]",
		"moved":    "/usr kept 0077",
		"threads":  "True",
		"mistakes": "TypeError FuncException FuncException",
		"confined": "after a change of user, group or root",
		"forked":   "in a forked process",
		"children": "0 1 2.",
	} {
		top.root.do("call --delegate low-1 front." + method).prints(want)
	}
	top.root.do("call --delegate low-1 front.every").prints("func_result: all")

	// Neither an inherited method nor a mere import offers command.run under another name.
	listed := top.root.do("call --delegate low-1 func.system_list_methods").prints("front.shell").out.String()
	if strings.Contains(listed, "front.run") || strings.Contains(listed, "tools.") {
		top.t.Errorf("the machine offers a built-in method under a site's name:\n%s", listed)
	}
	c := top.root.do("call --delegate low-1 front.secret --live").prints("func_result: 7")
	if all := c.out.String() + c.err.String(); strings.Contains(all, "hunter2") {
		top.t.Errorf("the caller sees the output of a command that the module ran:\n%s", all)
	}
}

func TestFleetFuncModuleIsThereAfterARestart(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	modules := filepath.Join(s.dir, "modules")
	s.shell("umask 022; mkdir " + modules)
	venv.Create(t, modules)
	venv.Install(t, modules, program.Source(t), "")
	s.write("modules/slow.py", "import time, func_module\ntime.sleep(2)\n"+
		"class Slow(func_module.FuncModule):\n    def answer(self):\n        return 42\n")
	config := s.write("m1.yaml", "modules_dir: "+modules+"\n")
	agent := s.minion("m1", "--config", config)
	s.root.sees("modules", "slow")
	agent.stop()
	s.await(0)
	c := s.root.start("call", "m1", "slow.answer", "--wait-for", "10m")
	s.root.sees("job list", "slow.answer")
	s.minion("m1", "--config", config)
	c.exits(0).prints("42")
}
