//go:build system

package site

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"dominion/internal/func/funcd"
	"dominion/internal/func/python"
	"dominion/module"
)

// askAsFunc calls a method the way Func's programs do, with arguments as a JSON list. It returns the value, or the
// error, as a Python literal.
func askAsFunc(t *testing.T, s *Set, name, args string) string {
	t.Helper()
	list, err := python.ReadJSON([]byte(args))
	must(t, err)
	var schemas []module.Schema
	for _, e := range s.all() {
		for _, m := range e.description.Methods {
			schemas = append(schemas, s.method(t, e.name+"."+m.Name).Schema())
		}
	}
	method, doc, err := funcd.Ask(schemas, name, nil, list.([]any))
	if err == nil {
		doc, err = s.method(t, method).Run(t.Context(), nil, doc)
	}
	if err != nil {
		return python.Repr(funcd.ErrorOf(err, ""))
	}
	value, err := funcd.Answer(method, doc)
	must(t, err)
	return python.Repr(value)
}

// givesFunc wants exactly these values. Each row has a method, its arguments, and a value in which … is any text.
func givesFunc(t *testing.T, s *Set, rows ...[3]string) {
	t.Helper()
	for _, row := range rows {
		want := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(row[2]), "…", ".*") + "$")
		if got := askAsFunc(t, s, row[0], row[1]); !want.MatchString(got) {
			t.Errorf("%s%s = %s; want %s", row[0], row[1], got, row[2])
		}
	}
}

func TestExampleVirtAnswersAsFunc(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "node.xml")
	must(t, os.WriteFile(file, []byte(machines), 0o600))
	s := edited(t, []string{`URI = ""`, fmt.Sprintf("URI = %q", "test://"+file)}, "virt")
	givesFunc(t, s, [][3]string{
		{"virt.list_vms", `[]`, `['2', 'on', 'off']`},
		{"virt.state", `[]`, `['2 paused', 'on running', 'off shutdown']`},
		{"virt.info", `[]`, `{'2': {…}, 'off': {'autostart': 0, 'cpuTime': '…', 'maxMem': '524288', 'memory': '262144', ` +
			`'nrVirtCpu': 2, 'state': 'shutdown'}, 'on': {…'state': 'running'}}`},
		{"virt.nodeinfo", `[]`, `{'cpucores': '4', 'cpumhz': '2000', 'cpumodel': 'x', 'cpus': '8', 'cputhreads': '2', ` +
			`'numanodes': '1', 'phymemory': '4096', 'sockets': '1'}`},
		{"virt.virttype", `[]`, `'TEST'`},
		{"virt.freemem", `[]`, `2304`},
		{"virt.get_status", `[2]`, `'paused'`},
		{"virt.get_xml", `["on"]`, `"<domain …<name>on</name>…"`},
		{
			"virt.get_graphics", `["on"]`,
			`{'autoport': 'no', 'keymap': 'None', 'listen': '127.0.0.1', 'port': '5901', 'type': 'vnc'}`,
		},
		{"virt.get_maxVcpus", `["2"]`, `2`},
		{"virt.get_maxMemory", `["off"]`, `524288`},
		{"virt.create", `["off"]`, `0`},
		{"virt.autostart", `["on"]`, `0`},
		{"virt.set_vcpus", `["on", "1"]`, `0`},
		{"virt.set_memory", `["on", 524288]`, `0`},
		{"virt.set_maxMemory", `["off", 1048576]`, `0`},
		{"virt.undefine", `["none"]`, `['REMOTE_ERROR', '….FuncException', '…virtual machine none not found', '']`},
		{
			"virt.freemem", `[1]`,
			`['REMOTE_ERROR', 'exceptions.TypeError', 'freemem() takes at most 0 arguments (1 given)', '']`,
		},
		// Arguments that Func did not have reach the method of dominion call, as they always did.
		{"virt.info", `["on"]`, `{…'vcpus': 2}`},
		{"virt.create", `[{"vm": "off", "dry_run": true}]`, `{'changed': True, 'state': 'shut off'}`},
	}...)
}

func TestExampleSmartAnswersAsFunc(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "smartd.conf")
	must(t, os.WriteFile(config, []byte("/dev/null -d ata\n"), 0o600))
	s := edited(t, []string{`["smartd", `, fmt.Sprintf(`["smartd", "-s", "-", "-A", "-", "-c", %q, `, config)}, "smart")
	givesFunc(t, s, [][3]string{
		{"smart.info", `[]`, `[16, ['smartd …', …'Unable to register ATA device /dev/null…', '']]`},
		{"smart.grep", `[" unable TO register"]`, `{'func.minion.modules.smart.info': ['Unable to register ATA…']}`},
		{"smart.info", `["-c /tmp/mine"]`, `['REMOTE_ERROR', 'exceptions.TypeError', …flags…]`},
	}...)
}

func TestExampleNagiosAnswersAsFunc(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fifo, config := filepath.Join(dir, "nagios.cmd"), filepath.Join(dir, "nagios.cfg")
	must(t, os.WriteFile(config, []byte("command_file="+fifo), 0o600))
	s := edited(t, []string{"/etc/nagios4/nagios.cfg", config}, "nagios")
	givesFunc(t, s, [3]string{"nagios.silence_host", `["db1"]`, `'Fail: could not write to the command file'`})
	must(t, syscall.Mkfifo(fifo, 0o600))
	f, err := os.OpenFile(fifo, os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	givesFunc(t, s, [][3]string{
		{
			"nagios.schedule_host_downtime", `["db1"]`,
			`'[…] SCHEDULE_HOST_DOWNTIME;db1;…;1;0;1800;func;Scheduling downtime\n'`,
		},
		{
			"nagios.schedule_svc_downtime", `["db1", ["SQL"], 60]`,
			`['[…] SCHEDULE_SVC_DOWNTIME;db1;SQL;…;1;0;3600;func;…\n']`,
		},
		{"nagios.enable_svc_notifications", `["db1", "SQL"]`, `['[…] ENABLE_SVC_NOTIFICATIONS;db1;SQL\n']`},
		{"nagios.enable_svc_notifications", `["db1"]`, `[]`},
		{"nagios.disable_hostgroup_host_notifications", `["sql"]`, `'[…] DISABLE_HOSTGROUP_HOST_NOTIFICATIONS;sql\n'`},
		{
			"nagios.silence_host", `["db1"]`,
			`['[…] DISABLE_HOST_SVC_NOTIFICATIONS;db1\n', '[…] DISABLE_HOST_NOTIFICATIONS;db1\n']`,
		},
		{"nagios.silence_host", `["db1\n[1] SHUTDOWN_PROGRAM"]`, `['REMOTE_ERROR', 'exceptions.TypeError', …]`},
	}...)
	if t.Failed() {
		return // nothing may have been written
	}
	if line, _ := bufio.NewReader(f).ReadString('\n'); !strings.Contains(line, "] SCHEDULE_HOST_DOWNTIME;db1;") {
		t.Errorf("Nagios reads %q first", line)
	}
}
