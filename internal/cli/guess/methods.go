package guess

import "strings"

// methods has the functions of Salt and the modules of Ansible. The placeholders are in the order of Salt's arguments.
var methods = []row{
	{"cmd.run cmd.shell cmd.run_all shell command raw", "run TARGET --shell -- COMMAND"},
	{"cmd.script script", "script FILE TARGET"},
	{"ping", "ping TARGET"},
	{"grains.items grains.item grains.get grains.ls setup gather_facts facts", "call TARGET facts.all"},
	{"grains.setval grains.set", "label set TARGET KEY=VALUE"},
	{"pkg.install apt yum dnf package", "call TARGET package.install PACKAGE"},
	{"pkg.remove pkg.purge", "call TARGET package.remove PACKAGE"},
	{"pkg.hold", "call TARGET package.hold PACKAGE"},
	{"pkg.unhold", "call TARGET package.unhold PACKAGE"},
	{"pkg.upgrade", "call TARGET package.upgrade"},
	{"pkg.list_upgrades", "call TARGET package.pending refresh=true"},
	{"pkg.list_pkgs package_facts", "call TARGET package.list"},
	{"pkg.version", "call TARGET package.installed PACKAGE"},
	{"service systemd systemd_service", "modules service"},
	{"service.get_all service_facts", "call TARGET service.list"},
	{"system.reboot reboot", "call TARGET reboot.now"},
	{"status.uptime uptime", "run TARGET -- uptime"},
	{"status.loadavg status.meminfo", "call TARGET metric.read"},
	{"status.diskusage disk.percent", "call TARGET disk.usage"},
	{"network.ip_addrs network.interfaces", "call TARGET network.addresses"},
	{"ps.pgrep", "call TARGET process.list program=PATTERN"},
	{"test.version test.versions_report", "call TARGET agent.version"},
	{"cp.get_file cp.get_dir copy synchronize template", "copy FILE TARGET:PATH"},
	{"cp.push fetch", "fetch TARGET:PATH DIR"},
	{"slurp", "call TARGET file.read PATH"},
	{"stat file.stats file.file_exists", "call TARGET file.stat PATH"},
	{"lineinfile", "call TARGET file.append PATH LINE once=true"},
	{"blockinfile", "modules file.block"},
	{"uri http.query", "call TARGET network.http URL"},
	{"get_url cp.get_url", "modules file.download"},
	{"file", "modules file"},
	{"user", "call TARGET user.add NAME"},
	{"user.delete", "call TARGET user.remove NAME"},
	{"user.list_users user.getent", "call TARGET user.list"},
	{"authorized_key ssh.set_auth_key", "modules user.key_add"},
	{"cron cron.set_job", "schedule set NAME TARGET --cron SPEC -- COMMAND"},
	{"sys.doc sys.list_functions sys.list_modules", "modules"},
	{"saltutil.running jobs.active", "job list --open"},
	{"jobs.list_jobs", "job list"},
	{"jobs.lookup_jid", "job results ID"},
	{"saltutil.kill_job saltutil.term_job", "job cancel ID"},
	{"manage.up manage.status", "machines"},
	{"manage.down", "machines --offline"},
	{"state.apply state.highstate state.sls", useAnsible},
	{"pillar.items pillar.get", "for data about machines: dominion label list"},
}

// lineWriters has the built-in methods that treat lines otherwise than Salt's functions of the same name.
var lineWriters = map[string]string{
	"file.append":  "call TARGET file.append PATH LINE once=true",
	"file.replace": "modules file.replace",
	"file.write":   `call TARGET file.write PATH LINE$'\n'`,
}

// states has the modules of Ansible whose argument state or enabled chooses another method, as MODULE=VALUE.
var states = []row{
	{"apt=removed yum=removed dnf=removed package=removed", "call TARGET package.remove PACKAGE"},
	{"apt=absent yum=absent dnf=absent package=absent", "call TARGET package.remove PACKAGE"},
	{"apt=latest yum=latest dnf=latest package=latest", "call TARGET package.upgrade PACKAGE"},
	{"service=started systemd=started systemd_service=started", "call TARGET service.start SERVICE"},
	{"service=restarted systemd=restarted systemd_service=restarted", "call TARGET service.restart SERVICE"},
	{"service=stopped systemd=stopped systemd_service=stopped", "call TARGET service.stop SERVICE"},
	{"service=reloaded systemd=reloaded systemd_service=reloaded", "call TARGET service.reload SERVICE"},
	{"service=yes service=true systemd=yes systemd=true", "call TARGET service.enable SERVICE"},
	{"service=no service=false systemd=no systemd=false", "call TARGET service.disable SERVICE"},
	{"file=absent", "call TARGET file.remove PATH"},
	{"user=absent", "call TARGET user.remove NAME"},
	{"authorized_key=absent", "modules user.key_remove"},
	{"lineinfile=absent", "modules file"},
	{"cron=absent", "schedule remove NAME"},
}

// Method returns advice for a call of a method that does not exist, or "". words are the target, the method and its
// values. With hasFlags, the advice has placeholders.
func Method(words []string, hasFlags bool) string {
	return formatAdvice(keepDryRun(translateMethod(words, hasFlags), words))
}

func translateMethod(words []string, hasFlags bool) string {
	method := strings.TrimPrefix(words[1], "ansible.builtin.")
	if m := stateArgument().FindStringSubmatch(strings.Join(words[2:], " ")); m != nil {
		if advice := findAdvice(states, method+"="+m[1]); advice != "" {
			return advice
		}
	}

	advice := findAdvice(methods, method)
	if hasFlags || !takesTargetFirst(advice) {
		return advice
	}
	return fillValues(advice, append([]string{words[0]}, words[2:]...))
}

// takesTargetFirst reports whether the values of a command are in the order of Salt's.
func takesTargetFirst(advice string) bool {
	_, rest, _ := strings.Cut(advice, " ")
	return strings.HasPrefix(rest+" ", "TARGET ")
}
