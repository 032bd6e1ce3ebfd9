package ssh

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
)

const (
	maxReason         = 600 // bytes
	changedKeyWarning = "REMOTE HOST IDENTIFICATION HAS CHANGED"
)

// These failures of a login decide what is tried next.
var (
	errDropped    = errors.New("the ssh server closed the connection before the login")
	errChangedKey = errors.New("the host key has changed")
	errRevokedKey = errors.New("the host key is revoked")
	errRefused    = errors.New("the ssh login was refused")
)

func has(lines []string, text string) bool {
	return slices.ContainsFunc(lines, func(l string) bool { return strings.Contains(l, text) })
}

// lastLines joins the last n lines.
func lastLines(lines []string, n int) string {
	return truncate.Marked(strings.Join(lines[max(len(lines)-n, 0):], "; "), maxReason)
}

// loginError says why ssh did not log in. ssh's own words hold the host, so equal causes would not fold.
func loginError(lines []string) error {
	dropped := has(lines, "kex_exchange_identification") || has(lines, "Connection closed by") || has(lines, "Connection reset by")
	where := ""
	if has(lines, "UNKNOWN port 65535") && !has(lines, "open failed") { // a proxy has ended by itself
		where = "at the jump host: "
	}
	for _, cause := range []struct {
		said   string
		err    error
		advice string
	}{
		{changedKeyWarning, errChangedKey, "; if you expected that, remove the old key with ssh-keygen -R"},
		{"REVOKED HOST KEY", errRevokedKey, ""},
		{
			"Host key verification failed", errors.New("the host key is unknown"),
			"; add it to known_hosts, or use --accept-new-host-keys",
		},
		{"Permission denied (", errRefused, "; check --user, and that your key or agent works without a prompt"},
		{
			"Too many authentication failures", fmt.Errorf("%w after too many keys", errRefused),
			"; choose one with --identity",
		},
		{"Could not resolve hostname", errors.New("the host name does not resolve"), ""},
		{"Name or service not known", errors.New("the host name does not resolve"), ""},
		{"Connection refused", errors.New("the ssh connection was refused"), ""},
		{"timed out", errors.New("the ssh connection timed out"), ""},
		{"No route to host", errors.New("there is no route to the host"), ""},
		{"Network is unreachable", errors.New("the network is unreachable"), ""},
		{"administratively prohibited", errors.New("the jump host does not forward connections"), ""},
	} {
		if has(lines, cause.said) {
			if where != "" && strings.Contains(cause.advice, "--") { // options do not reach the ssh of a jump host
				cause.advice = "; ssh JUMPHOST must work without a prompt"
			}
			return fmt.Errorf("%s%w%s", where, cause.err, cause.advice)
		}
	}
	if dropped && !has(lines, "open failed") {
		return errDropped
	}
	return errors.New("ssh exited: " + cmp.Or(lastLines(lines, 2), "the account has no shell"))
}

// sudoError says why sudo has failed.
func sudoError(lines []string) error {
	switch {
	case has(lines, "sudoers file"), has(lines, "not allowed to"), has(lines, "may not run"), has(lines, "I'm afraid"):
		return sudoProblem("the user may not run sh with sudo; choose another with --user")
	case has(lines, "must have a tty"):
		return sudoProblem("sudoers sets requiretty, and a terminal would expose the token; add \"Defaults:USER " +
			"!requiretty\" there, log in with --user root, or use the install command from: dominion token create " +
			"--install")
	case has(lines, "try again"), has(lines, "incorrect password"), has(lines, "uthentication fail"):
		return errWrongPassword
	}
	return sudoProblem("sudo failed: " + lastLines(lines, 1))
}

var (
	ownMessage = lazyregexp.New(`^dominion[a-z ]*: `)
	curlTime   = lazyregexp.New(` after \d+ (ms|milliseconds)`)
)

// downloading is in the line with which the script says that it installs or replaces the program.
const downloading = "downloading /"

// outcome reads the answer of the install script.
func outcome(status int, lines []string) (changed bool, err error) {
	curl := ""
	for i, line := range lines {
		var doc struct{ Changes *[]string }
		switch {
		case status == 0:
			if json.Unmarshal([]byte(line), &doc) == nil && doc.Changes != nil {
				return len(*doc.Changes) > 0 || has(lines, downloading), nil
			}
		case strings.HasPrefix(line, "curl: "):
			curl = curlTime().ReplaceAllString(line, "") + "; "
		case ownMessage().MatchString(line):
			text := curl + ownMessage().ReplaceAllString(strings.Join(lines[i:], " "), "")
			return false, errors.New(truncate.Marked(text, maxReason))
		}
	}
	return false, fmt.Errorf("the installation failed with exit status %d: %s", status, lastLines(lines, 1))
}
