package nextstart

import (
	"context"
	"os"
	"path"
	"slices"
	"strings"
)

// RefuseCommand is Refuse for a command that plainly restarts the agent or the machine. It lets other commands run.
func RefuseCommand(ctx context.Context, argv []string) error {
	if !isRestart(argv, isOwnUnit) {
		return nil
	}
	return Refuse(ctx)
}

// isOwnUnit reports whether this process runs in a service of that name or pattern.
func isOwnUnit(name string) bool {
	groups, _ := os.ReadFile("/proc/self/cgroup") // Without cgroups there is no unit.
	folders := strings.FieldsFunc(string(groups), func(r rune) bool { return r == '/' || r == '\n' })
	return slices.ContainsFunc(folders, func(folder string) bool {
		isMatch, _ := path.Match(strings.TrimSuffix(name, ".service")+".service", folder)
		return isMatch
	})
}

func isRestart(argv []string, isOwn func(unit string) bool) bool {
	if len(argv) == 0 {
		return false
	}
	args := argv[1:]
	has := func(words ...string) bool {
		return slices.ContainsFunc(args, func(arg string) bool { return slices.Contains(words, arg) })
	}

	switch path.Base(argv[0]) {
	case "sudo", "exec", "nohup":
		return isRestart(args, isOwn)
	case "sh", "bash", "dash":
		return len(args) > 1 && strings.HasSuffix(args[0], "c") && beginsWithRestart(args[1], isOwn)
	case "reboot":
		return true
	case "shutdown":
		return has("-r", "--reboot")
	case "systemctl", "service":
		return has("reboot", "soft-reboot", "kexec") ||
			has("restart", "try-restart", "condrestart") && slices.ContainsFunc(args, isOwn)
	}
	return false
}

// beginsWithRestart reports whether a script restarts before it does anything that could fix a file.
func beginsWithRestart(script string, isOwn func(unit string) bool) bool {
	isSeparator := func(r rune) bool { return strings.ContainsRune(";&()\n", r) }
	unquoted := strings.NewReplacer(`"`, "", "'", "").Replace(script)
	for command := range strings.FieldsFuncSeq(unquoted, isSeparator) {
		words := strings.Fields(command)
		if isRestart(words, isOwn) {
			return true
		}
		if len(words) > 0 && !slices.Contains([]string{"set", "sleep", "sync", "systemctl"}, words[0]) {
			return false
		}
	}
	return false
}
