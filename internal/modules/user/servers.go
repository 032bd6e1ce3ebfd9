package user

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/sys/process"
	"dominion/internal/text/lazyregexp"
)

var (
	// startFiles have the options with which Debian, Red Hat and SUSE start sshd.
	startFiles   = []string{"/etc/default/ssh", "/etc/sysconfig/sshd", "/etc/sysconfig/ssh"}
	startOptions = lazyregexp.New(`(?m)^[ \t]*(?:SSHD_OPTS|OPTIONS)=(.*)`)
	// listenerTitle matches a command line of sshd. Since OpenSSH 8.2 it is one string, so its quoting is lost.
	listenerTitle = lazyregexp.New(`^(?:sshd: )?/\S*sshd( .*?)??(?: \[listener\].*)?$`)
	configOption  = lazyregexp.New(`^[46Ddeiqr]*([fo]) ?(.+)`)
)

// A server is one way in which sshd runs on this machine, or will run after its next start.
type server struct {
	program string
	options []string // options has the -f and -o of its command line, each with its value.
	config  sshdConfig
	readErr error // readErr says why config is incomplete.
}

// findServers returns the usual server first, and none if the machine has no sshd.
func (m machine) findServers() (servers []server) {
	program, err := process.Find("sshd")
	if err != nil || m.Root != "" {
		return nil
	}

	var next []string
	for _, file := range startFiles {
		text, _ := readAsSSHD(file) // A machine has at most one of them.
		for _, match := range startOptions().FindAllSubmatch(text, -1) {
			next = parseConfigOptions(strings.Join(splitWords(splitWords(string(match[1]))...), " "))
		}
	}
	all := listRunningOptions(program)
	if len(all) == 0 || containsOptions(all, next) {
		all = slices.Insert(all, 0, next)
	}
	all = append(all, next)

	for i, options := range all {
		if !containsOptions(all[:i], options) {
			servers = append(servers, readServer(program, options))
		}
	}
	return servers
}

func containsOptions(all [][]string, options []string) bool {
	return slices.ContainsFunc(all, func(other []string) bool { return slices.Equal(other, options) })
}

// listRunningOptions returns the options of each sshd that root runs outside containers. Any user can choose the
// command line of a process, so it checks the program and the real uid.
func listRunningOptions(program string) (all [][]string) {
	program, _ = filepath.EvalSymlinks(program)
	root, _ := os.Stat("/")
	entries, _ := os.ReadDir("/proc") // What cannot be read below belongs to a process that has exited.
	for _, entry := range entries {
		dir := "/proc/" + entry.Name()
		if exe, _ := os.Readlink(dir + "/exe"); strings.TrimSuffix(exe, " (deleted)") != program {
			continue
		}
		status, _ := os.ReadFile(dir + "/status")
		itsRoot, _ := os.Stat(dir + "/root")
		if !bytes.Contains(status, []byte("\nUid:\t0\t")) || !os.SameFile(root, itsRoot) {
			continue
		}

		line, _ := os.ReadFile(dir + "/cmdline")
		title := strings.TrimSpace(strings.ReplaceAll(string(line), "\x00", " "))
		if match := listenerTitle().FindStringSubmatch(title); match != nil {
			all = append(all, parseConfigOptions(match[1]))
		}
	}
	return all
}

// parseConfigOptions returns the -f and -o among sshd's arguments. A value reaches up to the next option.
func parseConfigOptions(arguments string) (options []string) {
	for option := range strings.SplitSeq(" "+arguments, " -") {
		if match := configOption().FindStringSubmatch(strings.TrimSpace(option)); match != nil {
			options = append(options, "-"+match[1]+match[2])
		}
	}
	return options
}

func readServer(program string, options []string) server {
	s := server{program: program, options: options, config: newSSHDConfig()}
	file := "/etc/ssh/sshd_config"
	if _, err := os.Stat(file); err != nil {
		file = "/usr" + file // SUSE keeps its defaults there.
	}

	lines := ""
	for _, option := range options {
		if named, isFile := strings.CutPrefix(option, "-f"); isFile {
			file = named
		} else {
			lines += option[2:] + "\n"
		}
	}
	optionErr := s.config.addText(lines, false, 0)
	s.readErr = cmp.Or(s.config.readFile(file, false, 0), optionErr)
	return s
}

// listValues returns each value that a keyword may have for an account. answer is nil if sshd has given none.
func (s server) listValues(answer sshdSettings, keyword string) []string {
	values := []string{answer[keyword]}
	if answer == nil || s.config.dependsOnConnection[keyword] {
		values = append(values, s.config.values[keyword]...)
		if keyword == keywordFiles {
			values = append(values, defaultKeyFiles)
		}
	}
	slices.Sort(values)
	return slices.DeleteFunc(slices.Compact(values), func(value string) bool { return value == "" || value == "none" })
}
