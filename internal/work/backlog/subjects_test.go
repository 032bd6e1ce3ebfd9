package backlog

import (
	"context"
	"slices"
	"strings"
	"testing"

	"dominion/internal/work/builtin"
	"dominion/module"
)

func listSubjectsOf(line string) []string {
	method, args, _ := strings.Cut(line, " ")
	return ListSubjects(method, []byte(strings.ReplaceAll(args, "'", `"`)))
}

func TestCallsAreRelatedIfTheyChangeTheSameThing(t *testing.T) {
	resolve := func(_ context.Context, subject string) []string {
		if strings.HasPrefix(subject, "/dead") {
			t.Errorf("%s was resolved without need", subject)
		}
		return map[string][]string{
			"/current/a": {"/v1/a"}, "keys/ann": {"/home/ann/.ssh/authorized_keys"},
			"unit/sshd": {"unit/ssh.service"}, "unit/ssh": {"unit/ssh.service"},
		}[subject]
	}

	for _, c := range []struct {
		one, other string
		want       bool
	}{
		{`file.write {'path':'/v1/a'}`, `file.remove {'path':'//v1/'}`, true},
		{`file.write {'path':'/v1/a','group':'x'}`, `file.write {'path':'/v1/ab','group':'x'}`, false},
		{`file.write {'path':'/current/a'}`, `copy.put {'path':'/v1'}`, true},
		{`file.write {'path':'/current/a'}`, `file.link {'path':'/current','target':'v2'}`, true},
		{`file.write {'path':'/v2/a'}`, `file.link {'path':'/current','target':'v2'}`, true},
		{`file.write {'path':'/etc/fstab'}`, `mount.fstab_add {'path':'/mnt'}`, true},
		{`mount.mount {'path':'/mnt'}`, `mount.umount {'path':'/mnt/'}`, true},
		{`file.write {'path':'/dead/a'}`, `mount.umount {'path':'/dead'}`, false},
		{`file.write {'path':'/dead/a'}`, `user.lock {'name':'ann'}`, false},
		{`user.key_add {'name':'ann'}`, `user.key_remove {'name':'ann'}`, true},
		{`user.key_add {'name':'bob'}`, `user.key_remove {'name':'ann'}`, false},
		{`copy.put {'path':'/home/ann'}`, `user.key_remove {'name':'ann'}`, true},
		{`user.add {'name':'bob'}`, `user.lock {'name':'ann'}`, false},
		{`user.modify {'name':'bob','new_name':'ann'}`, `user.lock {'name':'ann'}`, true},
		{`user.add {'name':'bob','groups':['sudo']}`, `group.remove {'name':'sudo'}`, true},
		{`group.join {'name':'sudo','users':['ann']}`, `user.remove {'name':'ann'}`, true},
		{`package.install {'names':['a','vim:i386=2']}`, `package.remove {'names':['vim']}`, true},
		{`package.install {'names':['vim-tiny']}`, `package.remove {'names':['vim']}`, false},
		{`package.upgrade {}`, `package.remove {'names':['vim']}`, true},
		{`package.install {'names':['vim']}`, `reboot.now {'if_wanted':true}`, true},
		{`package.install {'names':['vim']}`, `reboot.now {}`, false},
		{`service.start {'name':'sshd'}`, `service.stop {'name':'ssh'}`, true},
		{`service.start {'name':'sshd'}`, `service.stop {'name':'cron'}`, false},
		{`service.start {'name':'sshd'}`, `func.service_stop {'args':'[\'ssh\']'}`, true},
		{`user.unlock {'name':'ann'}`, `func.users_users_lock {'args':'[\'bob\',\'ann\']'}`, true},
		{`file.write {'path':'/v1/a'}`, `func.pullfile_update {'args':'[{\'http://x\':\'/v1/a\'}]'}`, true},
		{`file.write {'path':'/v1/a'}`, `mysite.deploy {'path':'/v1/a'}`, false},
		{`command.script {'name':'a','args':['x']}`, `command.script {'name':'a','args':['x']}`, false},
	} {
		for _, pair := range [][2]string{{c.one, c.other}, {c.other, c.one}} {
			older := &Place{Subjects: listSubjectsOf(pair[1])}
			if got := FindRelations(t.Context(), listSubjectsOf(pair[0]), []*Place{older}, resolve)[older]; got != c.want {
				t.Errorf("%s is related to %s: %v; want %v", pair[0], pair[1], got, c.want)
			}
		}
	}
}

func TestEveryBuiltInChangeHasASubject(t *testing.T) {
	undoNothing := []string{
		"agent.", "check.", "command.", "process.", "reboot.", "terminal.", "tunnel.", "service.daemon_reload",
		"func.command_", "func.nagios_", "func.process_", "func.reboot_",
	}
	values := map[string]string{"name": `'x'`, "path": `'/x'`, "args": `'[\'/x\']'`}
	for _, s := range builtin.Complete(nil) {
		isExempt := slices.ContainsFunc(undoNothing, func(prefix string) bool { return strings.HasPrefix(s.Name, prefix) })
		if s.Effect == module.Read || isExempt {
			continue
		}

		var members []string
		for _, f := range s.Fields {
			if values[f.Name] != "" {
				members = append(members, "'"+f.Name+"':"+values[f.Name])
			}
		}
		if len(listSubjectsOf(s.Name+" {"+strings.Join(members, ",")+"}")) == 0 {
			t.Errorf("%s has no subject, so a queued call could undo it", s.Name)
		}
	}
}

func FuzzListSubjects(f *testing.F) {
	f.Add("file.link", `{"path":"/a","target":"../b","escaped":true}`)
	f.Add("package.install", `{"names":["a=1",":"]}`)
	f.Add("func.users_user_add", `{"args":"[[\"a\"],{\"b\":1}]"}`)
	f.Fuzz(func(t *testing.T, method, args string) {
		subjects := ListSubjects(method, []byte(args))
		if slices.Contains(subjects, "") || len(subjects) > 1+len(args) {
			t.Errorf("ListSubjects = %q; want few subjects, and no empty one", subjects)
		}
	})
}
