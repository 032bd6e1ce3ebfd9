// Package ssh runs the install script on machines, through the administrator's own ssh program.
//
// Each machine gets one connection with a shell, and three steps: a look at the machine, a check of the
// sudo password if sudo wants one, and the script. The password and the token are sent only when their
// step has come, on standard input.
package ssh

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/sys/retry"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/shellword"
)

// By default sshd drops connections when more than 10 have not logged in yet, and a jump host sees those to
// all machines. So few logins run at a time, and a dropped one is repeated.
const (
	maxLogins     = 8
	slowLogin     = 2 * time.Second // a login that takes longer no longer holds up the others
	loginAttempts = 4
)

// Machine says how to reach one machine. Empty fields are left to ssh.
type Machine struct {
	Name         string // that it enrols under
	Address      string // a host name, an IP address, or a Host of ssh's configuration
	User, Port   string
	Args         []string // further arguments of ssh
	SudoPassword string   // empty: that of the Installer
	OtherBecome  string   // OtherBecome is the inventory's way to become root, unless that is sudo.
}

var (
	addressForm = lazyregexp.New(`^[\w:][\w.:%@-]*$`)
	userForm    = lazyregexp.New(`^(\w[\w.@\\+-]*)?$`)
	portForm    = lazyregexp.New(`^[0-9]{0,5}$`)
)

// Check refuses values that ssh could take for an option, or pass to the shell of a ProxyCommand.
func (m Machine) Check() error {
	switch {
	case !addressForm().MatchString(m.Address):
		return fmt.Errorf("%.80q is not a valid host name or IP address", m.Address)
	case !userForm().MatchString(m.User):
		return fmt.Errorf("%.80q is not a valid user name", m.User)
	case !portForm().MatchString(m.Port):
		return fmt.Errorf("%.80q is not a valid port", m.Port)
	}
	return nil
}

// Result is the outcome on one machine.
type Result struct {
	Status     call.Status // Answered means that the agent is connected
	Reason     string      // of another status; the same cause gives the same text on every machine
	Changed    bool
	NewHostKey bool // ssh has accepted a host key that it did not know
}

// Installer holds what all machines share. Its methods are safe for concurrent use.
type Installer struct {
	Program        string        // the path of ssh
	Args           []string      // arguments of ssh; those of a machine come first, and so win
	ConnectTimeout time.Duration // for one login, and for each question to sudo
	Timeout        time.Duration // for the script
	Password       *Password
	Invoker        *Invoker // ssh runs as this user where root's login fails. It may be nil.

	// Script returns the install script for one machine, and a function that ends its token.
	Script func(ctx context.Context, name string) (script string, revoke func(), err error)

	once      sync.Once
	logins    chan struct{} // holds one value for each running login
	passwords sync.Map      // a *Password for each text that machines bring

	invokerFirst atomic.Bool // The invoker has logged in where root could not.
}

// args returns the arguments of ssh. For most options ssh takes the first value that it gets.
func (in *Installer) args(m Machine) []string {
	args := []string{
		"-o", "BatchMode=yes", "-o", "LogLevel=INFO", // no prompts; tell about new host keys
		"-o", "ControlMaster=no", "-o", "ClearAllForwardings=yes", "-o", "RemoteCommand=none",
	}
	if m.User != "" {
		args = append(args, "-l", m.User)
	}
	if m.Port != "" {
		args = append(args, "-p", m.Port)
	}
	args = slices.Concat(args, m.Args, in.Args, []string{"-T", "--", m.Address, "sh"})
	return slices.DeleteFunc(args, func(arg string) bool { return arg == "-q" }) // it would override LogLevel
}

// Install adds one machine to the fleet.
func (in *Installer) Install(ctx context.Context, m Machine) Result {
	s, r := in.login(ctx, m)
	if s != nil {
		defer s.close()
		var err error
		r.Status = call.Answered
		if r.Changed, err = in.install(ctx, s, m); err != nil {
			r.Status, r.Reason = call.DidFail, err.Error()
		}
	}
	if r.Status != call.Answered && ctx.Err() != nil {
		r.Status, r.Reason = call.DidFail, "cancelled"
	}
	return r
}

// loginAs returns a session, or nil and the reason. as is nil for the user of this process.
func (in *Installer) loginAs(ctx context.Context, m Machine, as *Invoker) (*session, Result, error) {
	var r Result
	backoff := retry.Backoff{First: time.Second, Most: 4 * time.Second}
	for attempt := 1; ; attempt++ {
		s, lines, err := in.connect(ctx, m, as)
		r.NewHostKey = r.NewHostKey || has(lines, "Permanently added")
		if err == nil {
			return s, r, nil
		}
		if errors.Is(err, errClosed) {
			err = loginError(lines)
		}
		r.Status, r.Reason = call.Unreachable, err.Error()

		if !errors.Is(err, errDropped) || attempt == loginAttempts || backoff.Wait(ctx) != nil {
			return nil, r, err
		}
	}
}

// connect makes one attempt to log in. It also returns what ssh has said.
func (in *Installer) connect(ctx context.Context, m Machine, as *Invoker) (*session, []string, error) {
	in.once.Do(func() { in.logins = make(chan struct{}, maxLogins) })
	select {
	case in.logins <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	leave := sync.OnceFunc(func() { <-in.logins })
	defer leave()
	defer time.AfterFunc(slowLogin, leave).Stop()

	s, err := start(in.Program, in.args(m), as)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, in.ConnectTimeout, fmt.Errorf("the ssh login did not complete "+
		"within %s (--connect-timeout)", in.ConnectTimeout))
	defer cancel()
	_, lines, err := s.run(ctx, "set +xv; LC_ALL=C; export LC_ALL")
	if err == nil && has(lines, changedKeyWarning) { // StrictHostKeyChecking=no lets ssh go on
		err = errClosed
	}
	if err != nil {
		s.close()
		return nil, lines, err
	}
	return s, lines, nil
}

// step runs one command. late is the message after the timeout, with a place for the duration.
func step(ctx context.Context, s *session, timeout time.Duration, late, command string) (status int, lines []string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf(late, timeout))
	defer cancel()
	if status, lines, err = s.run(ctx, command); errors.Is(err, errClosed) {
		err = errors.New("the ssh connection was lost; run the command again")
	}
	return status, lines, err
}

const (
	lateSudo   = "sudo did not respond within %s (--connect-timeout)"
	lateScript = "the installation did not finish within %s (--timeout)"
)

// probe prints, as its last line, how to become root or what is in the way. A terminal would echo the
// secrets, and a gateway that records sessions would keep them.
const probe = `if [ -t 1 ]; then echo terminal
elif [ "$(uname -s)" != Linux ]; then echo other-system
elif [ ! -d /run/systemd/system ]; then echo no-systemd
elif [ "$(id -u)" = 0 ]; then echo root
elif ! command -v sudo >/dev/null; then echo no-sudo
elif sudo -n sh -c :; then echo sudo
else echo password; fi`

// becomeRoot returns the words that run a command as root, and the password that they read.
func (in *Installer) becomeRoot(ctx context.Context, s *session, m Machine) (sudo, password string, err error) {
	_, lines, err := step(ctx, s, in.ConnectTimeout, lateSudo, probe)
	if err != nil {
		return "", "", err
	}
	switch lastLines(lines, 1) {
	case "root":
		return "", "", nil
	case "sudo":
		return "sudo -n", "", nil
	case "other-system":
		return "", "", errors.New("the agent runs on Linux only")
	case "no-systemd":
		return "", "", errors.New("systemd is not running there; use the install command from: dominion token " +
			"create --install")
	case "no-sudo":
		return "", "", sudoProblem("sudo is not installed; install it, or log in with --user root")
	case "terminal":
		return "", "", errors.New("the ssh server forces a terminal, which would expose the token; use the install " +
			"command from: dominion token create --install")
	case "password":
		if !has(lines, "password is required") && !has(lines, "authentication is required") {
			return "", "", sudoError(lines[:len(lines)-1])
		}
	default:
		return "", "", fmt.Errorf("unexpected output from the remote shell: %s", lastLines(lines, 2))
	}
	sudo = "sudo -S -k -p ''"
	try := func(password string) error { // after a wrong password sudo finds the end of its input
		status, lines, err := step(ctx, s, in.ConnectTimeout, lateSudo, "printf '%s\\n' "+shellword.Quote(password)+" | "+sudo+" sh -c :")
		if err == nil && status != 0 {
			err = sudoError(lines)
		}
		return err
	}
	source := in.Password
	if m.SudoPassword != "" {
		own, _ := in.passwords.LoadOrStore(m.SudoPassword, &Password{Text: m.SudoPassword})
		source = own.(*Password)
	}
	password, err = source.find(ctx, m.Name, try)
	return sudo, password, err
}

// runScript skips its input up to the marker, because sudo may leave the password unread. A shell runs the rest.
const runScript = `while read -r line && [ "$line" != ` + marker + ` ]; do :; done; exec sh -s -- "$@"`

func (in *Installer) install(ctx context.Context, s *session, m Machine) (changed bool, err error) {
	sudo, password, err := in.becomeRoot(ctx, s, m)
	if _, ofSudo := errors.AsType[sudoProblem](err); ofSudo && m.OtherBecome != "" {
		return false, fmt.Errorf("its become method is %.40q, but only sudo is supported: %w", m.OtherBecome, err)
	} else if err != nil {
		return false, err
	}
	script, revoke, err := in.Script(ctx, m.Name)
	if err != nil {
		return false, err
	}
	defer revoke()
	status, lines, err := step(ctx, s, in.Timeout, lateScript, strings.Join([]string{
		`printf '%s\n'`, shellword.Quote(password), marker, shellword.Quote(script), "|",
		sudo, "sh -c", shellword.Quote(runScript), "sh --output jsonl --name", shellword.Quote(m.Name),
	}, " "))
	if err != nil {
		return false, err
	}
	return outcome(status, lines)
}
