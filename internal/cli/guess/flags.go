package guess

import "strings"

// A FlagAdvice is what a command offers in the place of a flag of another tool.
type FlagAdvice struct {
	Flag string // Flag is the name of a flag. The advice applies only to a command that has it.
	Text string // Text is empty if that flag simply takes the place of the guessed one.
}

const (
	runsAsRoot = "commands run as root by default; to run as another user, use --user NAME"
	sendsToAll = "orders run on all machines at once by default; to run in stages, use --batch N"
)

// flags has the flags of other tools, and those that Dominion once had, with their dashes. The first row that fits a
// command applies.
var flags = []struct {
	words  string
	advice FlagAdvice
}{
	{"-a --archive -p --perms", FlagAdvice{
		"owner",
		"directories are always copied recursively; to keep the source's owner and mode, use --owner",
	}},
	{"--exclude-from --exclude-file --include --include-from --ignore", FlagAdvice{
		"exclude-files",
		"to exclude files, use --exclude-files PATTERN for each pattern",
	}},
	{"--delete-excluded --delete-after --delete-before --delete-during --del", FlagAdvice{
		"delete",
		"only --delete is supported; it deletes after copying, and keeps excluded files",
	}},
	{"--check-cmd --validate-cmd --verify", FlagAdvice{Flag: "validate"}},
	{"--notify --handler --service", FlagAdvice{"must-reconnect", "use --reload UNIT or --restart UNIT"}},
	{"--backup --rollback --undo", FlagAdvice{
		"must-reconnect",
		"omit it: the old files come back by themselves if --validate, --reload, --restart or --apply fails",
	}},
	{"--delete", FlagAdvice{"exclude-files", "only copy can delete files; fetch never does"}},
	{"-r -R -a --recursive --archive -p -z --compress -v -P --progress", FlagAdvice{
		"exclude-files",
		"omit it: recursion, compression and progress display are automatic",
	}},
	{"--check --noop --test --diff --diff-only --preview -n -C", FlagAdvice{Flag: "dry-run"}},
	{"--tail --last", FlagAdvice{Flag: "lines"}},
	{"--live --tail --watch", FlagAdvice{Flag: "follow"}},
	{"--json", FlagAdvice{"output", "for JSON, use -o json"}},
	{"--out --format --outputter", FlagAdvice{Flag: "output"}},
	{"-m -a --module-name --args", FlagAdvice{
		"shell",
		"put the command after --, as in: dominion run '*' -- 'df -h | tail -1'",
	}},
	{"--become --sudo -K --ask-become-pass", FlagAdvice{"user", runsAsRoot}},
	{"-b", FlagAdvice{"fold", "commands run as root by default; to run in stages, use --batch N; to group identical " +
		"output, use --fold"}},
	{"--wait", FlagAdvice{"wait-for", "the command waits for results by default; to wait for a reboot, add " +
		"wait=true to reboot.now; to wait for offline machines, use --wait-for 1h"}},
	{"--become-user --runas --as -u -l", FlagAdvice{Flag: "user"}},
	{"-b --batch-size --serial --rolling", FlagAdvice{Flag: "batch"}},
	{"--batch-wait --delay", FlagAdvice{Flag: "pause"}},
	{"--forks --fanout --parallel --concurrency", FlagAdvice{"batch", sendsToAll}},
	{"--subset --pick", FlagAdvice{Flag: "sample"}},
	{"--chdir --cwd --workdir", FlagAdvice{Flag: "dir"}},
	{"--background --detach -d -B", FlagAdvice{Flag: "async"}},
	{"--yes -y --assume-yes", FlagAdvice{"wait-for", "to skip the confirmation in a script, use --max-machines N"}},
	{"--yes -y --assume-yes", FlagAdvice{"yes-count", "to skip the confirmation, use --yes-count N"}},
	{"--hostfile -i --inventory", FlagAdvice{Flag: "hosts-from"}},
	{"-G --grain --fact --filter --selector --label --tag", FlagAdvice{
		"where",
		`use a condition, such as --where 'labels.env == "prod"' or --where 'facts.os == "debian"'`,
	}},
	{"-w -g -L -H --host --hosts --target --targets --group --machine --machines --all -a", FlagAdvice{
		"where",
		"specify the machines as an argument, without a flag: web1,web2 or '@web', or '*' for all",
	}},
	{"--away --down --disconnected --unreachable", FlagAdvice{Flag: "offline"}},
	{"--reason --message -m", FlagAdvice{Flag: "comment"}},
	{"--comment --message -m", FlagAdvice{Flag: "reason"}},
	{"--user --actor --by --who", FlagAdvice{Flag: "operator"}},
	{"--status --online --connected --up", FlagAdvice{
		"offline",
		"see the STATE column; to list only offline machines, use --offline",
	}},
	{"--at --time --daily --schedule --when", FlagAdvice{
		"cron",
		"specify the times in crontab format, such as --cron '0 3 * * *'",
	}},
	{"--one-per --not-after", FlagAdvice{
		"cron",
		"a schedule has no stages, because each machine runs it by itself; give each partner a schedule with its " +
			"own --cron, and limit late starts with --within",
	}},
	{"--last --after --from", FlagAdvice{Flag: "since"}},
	{"--duration", FlagAdvice{Flag: "for"}},
	{"--expires --expiry --duration", FlagAdvice{Flag: "ttl"}},
	{"--for", FlagAdvice{Flag: "ttl"}},
	{"--for", FlagAdvice{Flag: "server"}},
	{"--limit", FlagAdvice{"max-machines", "to fail if more machines match, use --max-machines N; to select only some " +
		"machines of a target, use an intersection such as '@web&web1*'"}},
	{"--limit", FlagAdvice{Flag: "rate"}},
	{"--live", FlagAdvice{Flag: "dynamic"}},
	{"--time", FlagAdvice{Flag: "timeout"}},
	{"--name", FlagAdvice{"sso", "to name the login, use --context NAME"}},
	{"--checksum", FlagAdvice{"owner", "omit it: files are always compared by content"}},
	{"--upload-dir", FlagAdvice{"wait-idle", "omit it: each agent stores the new program beside the installed one"}},
	{"--active --running --firing", FlagAdvice{Flag: "open"}},
}

// Flag returns advice for an unknown flag with its dashes. has reports whether the command has a flag of a name.
func Flag(typed string, has func(name string) bool) (advice FlagAdvice, ok bool) {
	for _, f := range flags {
		if strings.Contains(" "+f.words+" ", " "+typed+" ") && has(f.advice.Flag) {
			return f.advice, true
		}
	}
	return FlagAdvice{}, false
}
