package service

// A daemon is a program whose unit can report a success although its files are not in force. Its commands are lines for
// /bin/sh, which get the verb of the action as $1 and the main process as $2. Every field may be empty.
type daemon struct {
	// check fails if the running daemon would reject its files. It comes before a reload or a restart.
	check string
	// reload replaces the unit's own reload.
	reload string
	// reloadsByRestart means that only a restart reads the files again.
	reloadsByRestart bool
	// idleIn matches the kernel function in which the master waits when it has loaded. Such a daemon starts new
	// workers with each reload that it accepts.
	idleIn string
	// rejection matches the messages by which the daemon reports a file that it does not use, or only in part.
	rejection string
	// confirm fails if the daemon does not work after the action.
	confirm string
}

// daemons has the rows by the name of the main process, because the names of units differ between distributions.
var daemons = map[string]daemon{
	"chronyd": {reloadsByRestart: true, rejection: `^Could not open NTP socket on \d`},
	"dockerd": {
		rejection: `^time="[^"]+" level=error msg="(Error reloading configuration|Error reconfiguring the daemon|` +
			`unable to configure the Docker daemon|(merged|file) configuration validation)`,
	},
	"firewalld": {
		check:   "firewall-cmd --check-config",
		reload:  "firewall-cmd --reload", // The unit only sends a signal.
		confirm: "firewall-cmd --state",
	},
	"haproxy": {
		idleIn:    "epoll|ep_poll",
		rejection: `^\[\w+\] +\(\d+\) : (Loading failure|Failed to load worker)`,
	},
	"keepalived": {
		rejection: `^\([^)]*Line \d+\) (Unknown keyword|Unexpected '|.*doesn't exist)|^There are \d+ missing '`,
	},
	"master": {rejection: `^warning: (service \S+: )?ignoring inet_\w+ (parameter value )?change`}, // This is Postfix.
	"named": {
		rejection: `^(reloading configuration failed|zone \S+: not loaded due to errors|` +
			`creating IPv4 interface \S+ failed)`,
	},
	"nginx":      {idleIn: "sigsuspend"},
	"postgres":   {check: checkPostgres},
	"postmaster": {check: checkPostgres},
	"prometheus": {rejection: `^(ts|time)=\S+ (caller=\S+ )?level=(?i:error) (source=\S+ )?msg="Error reloading config"`},
	"rsyslogd": {
		reloadsByRestart: true, // SIGHUP only reopens the logs.
		rejection: `^(rsyslogd: )?(error during parsing file|Could not create tcp listener|` +
			`imudp: Could not create udp listener|could not load module)`,
	},
	"sshd": {rejection: `^error: Bind to port \d+ on [\d.]+ failed`}, // IPv6 fails on many healthy machines.
}

// checkPostgres asks the server what is wrong in its files, and what a reload would not apply. A setting that already
// waits for a restart does not count. If the server does not let its own user in, that proves nothing.
const checkPostgres = `[ "$1" = reload ] || exit 0
lock=/proc/$2/cwd/postmaster.pid
faults=$(runuser -u "$(stat -c %U "$lock")" -- psql -XAtqw -d postgres \
	-p "$(sed -n 4p "$lock")" -h "$(sed -n 5p "$lock")" <<'END'
select coalesce(array_agg(name), '{}') as waiting from pg_settings where pending_restart \gset
select concat_ws(': ', sourcefile, sourceline, name,
		replace(error, 'setting could not be applied', 'it is invalid, or needs a restart'))
	from pg_file_settings where error is not null and coalesce(name, '') <> all (:'waiting')
union all
select concat_ws(': ', 'pg_hba.conf', line_number, error) from pg_hba_file_rules where error is not null;
select concat_ws(': ', sourcefile, sourceline, name, 'the file is missing') from pg_file_settings
	where applied and name ~ '^ssl_\w+_file$' and setting <> '' and pg_stat_file(setting, true) is null
	and exists (select from pg_file_settings where applied and name = 'ssl' and setting ~* '^(on|t|y|1)');
END
) || exit 0
echo "$faults"
[ -z "$faults" ]`
