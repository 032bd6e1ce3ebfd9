package funccmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/minion"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/hosturl"
)

// maxSkew is the largest tolerated difference between two clocks.
const maxSkew = 5 * time.Minute

// funcCheck is one run of func check.
type funcCheck struct {
	*funcLine
	overlord, minion, verbose bool
	agent                     string // state directory of the local agent
	found                     int    // number of problems
}

func (l *funcLine) checkCmd() *cobra.Command {
	c := &funcCheck{funcLine: l}
	cmd := &cobra.Command{
		Use: "check -c | -m", Short: "Check an overlord or a machine for problems",
		Long: `Check prints one line for each problem. -c checks the overlord's health and
pings all machines. -m checks this machine's agent: whether it runs, its
certificate, the connection to its overlords, and their clocks.

The exit status is 1 if there is a problem.`,
		Example: `  # Check the overlord
  func '*' check -c
  # Check this machine, and show all findings
  func '*' check -m -v`,
		Args: cli.Args(0, 0, "options only"),
	}
	cmd.RunE = l.a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		if err := l.check(); err != nil {
			return err
		}
		return c.run(ctx)
	})
	fl := cmd.Flags()
	fl.BoolVarP(&c.overlord, "certmaster", "c", false, "check the overlord")
	fl.BoolVarP(&c.minion, "minion", "m", false, "check this machine's agent")
	fl.BoolVarP(&c.verbose, "verbose", "v", false, "also show the checks that passed")
	fl.StringVar(&c.agent, "agent-state", "", "state `DIR` of the agent (default: from /etc/dominion/minion.yaml, or "+minion.DefaultState+")")
	return cmd
}

func (c *funcCheck) run(ctx context.Context) error {
	if !c.overlord && !c.minion {
		_ = c.a.Text("* specify --certmaster, --minion, or both\n") // the last flush reports any error
		return cli.QuietExit(cli.ExitUsage)
	}
	_ = c.a.Text("SCAN RESULTS:\n")
	if host, err := os.Hostname(); err == nil {
		_ = c.a.Text("* FQDN is detected as %s, verify that is correct\n", host)
	}
	if c.minion {
		c.checkAgent(ctx)
	}
	if c.overlord {
		c.checkOverlord(ctx)
	}
	if err := c.a.Text("End of Report.\n"); err != nil {
		return err
	}
	if c.found > 0 {
		return cli.QuietExit(cli.ExitFailed)
	}
	return nil
}

// reportProblem reports a problem. Its counterpart well reports a passed check, with --verbose.
func (c *funcCheck) reportProblem(format string, words ...any) {
	c.found++
	_ = c.a.Text("* "+format+"\n", words...) // the last flush reports any error
}

func (c *funcCheck) reportOK(format string, words ...any) {
	if c.verbose {
		_ = c.a.Text("  "+format+"\n", words...)
	}
}

func (c *funcCheck) checkOverlord(ctx context.Context) {
	conn, err := c.a.Dial(ctx)
	if err != nil {
		c.reportProblem("%s", call.DetailOf(err))
		return
	}
	defer conn.Close()
	s, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
	if err != nil {
		c.reportProblem("%s", call.DetailOf(err))
		return
	}
	c.reportOK("overlord %s answers at %s, version %s", s.GetName(), conn.Where(), s.GetVersion())
	c.clock("the overlord", time.UnixMilli(s.GetTimeMs()))
	if p := s.GetStoreProblem(); p != "" {
		c.reportProblem("the overlord's store is not accepting writes: %s", p)
	}
	if p := s.GetAuditProblem(); p != "" {
		c.reportProblem("the audit log is damaged: %s", p)
	}
	if n := s.GetPendingRequests(); n > 0 {
		c.reportProblem("%s for certificates; see them with: dominion cert pending", phrase.Plural(int(n), "request"))
	}
	if s.GetMinions() == 0 {
		c.reportProblem("no systems have signed certs")
		return
	}
	if err := c.alive(ctx, conn); err != nil {
		c.reportProblem("%s", call.DetailOf(err))
	}
}

// alive pings the target's machines and reports those that do not answer.
func (c *funcCheck) alive(ctx context.Context, conn *client.Conn) error {
	timeout := time.Duration(c.seconds * float64(time.Second))
	t, err := conn.Target(c.target, client.Options{Direct: true, Exclude: c.exclude.String(), Timeout: timeout})
	if err != nil {
		return err
	}
	pings, err := t.Ping(ctx)
	if err != nil {
		return err
	}
	defer pings.Close()
	var silent []string
	for r, err := range pings.Results() {
		if err != nil {
			return err
		}
		if r.Status() != call.Answered {
			silent = append(silent, r.Machine)
		}
	}
	if len(silent) == 0 {
		c.reportOK("%s answer", phrase.Plural(pings.Counts().Targeted, "machine"))
		return nil
	}
	slices.Sort(silent)
	c.reportProblem("unable to connect to %d registered minions from overlord: %s", len(silent), phrase.FoldedNames(silent))
	return nil
}

// clock compares the local clock with a remote one.
func (c *funcCheck) clock(who string, there time.Time) {
	skew := time.Since(there).Round(time.Second)
	if skew.Abs() < maxSkew {
		c.reportOK("the clock of %s differs from the local clock by %s", who, skew.Abs())
		return
	}
	way := "behind"
	if skew < 0 {
		way = "ahead of"
	}
	c.reportProblem("the clock of %s is %s %s the local clock; orders are refused at a difference of %s or more",
		who, skew.Abs(), way, maxSkew)
}

func (c *funcCheck) checkAgent(ctx context.Context) {
	cfg, err := minion.LoadConfig(c.a.HostPath(minion.DefaultConfig))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.reportProblem("%v", err)
	}
	state := c.agent
	for _, other := range []string{cfg.State, c.a.HostPath(minion.DefaultState)} {
		state = cmp.Or(state, other)
	}
	if _, err := os.ReadDir(state); err != nil {
		if errors.Is(err, fs.ErrPermission) {
			c.reportProblem("root is required to run these setup tests")
		} else {
			c.reportProblem("this machine has no agent: %v; start one with: dominion minion", err)
		}
		return
	}
	c.running(state)
	trust := c.certificates(state)
	if trust == nil {
		return
	}
	overlords := cfg.Overlords
	if c.a.Overlord != "" {
		overlords = []string{c.a.Overlord}
	}
	if len(overlords) == 0 {
		c.reportOK("no overlord is set in %s, so the connection was not tested; specify one with --overlord ADDR "+
			"before the target", minion.DefaultConfig)
	}
	for _, addr := range overlords {
		c.reach(ctx, addr, trust)
	}
}

// running checks that an agent holds the lock on the state directory.
func (c *funcCheck) running(state string) {
	d, err := pki.OpenDir(state)
	if err != nil {
		c.reportProblem("%v", err)
		return
	}
	defer d.Close()
	switch err := d.Lock(); {
	case errors.Is(err, pki.ErrLocked):
		c.reportOK("the agent is running")
	case err != nil:
		c.reportProblem("%v", err)
	default:
		c.reportProblem("the agent is not running; start it with: dominion minion")
	}
}

// certificates checks the agent's certificates and returns its trust root, or nil if there is none.
func (c *funcCheck) certificates(state string) *pki.Trust {
	files, err := filepath.Glob(filepath.Join(state, "certs", "*.crt"))
	if err != nil || len(files) == 0 {
		c.reportProblem("this machine has no certificate yet; sign its request on the overlord with: dominion cert " +
			"sign NAME")
		return nil
	}
	for _, file := range files {
		of := strings.TrimSuffix(filepath.Base(file), ".crt")
		b, err := os.ReadFile(file)
		if err != nil {
			c.reportProblem("%v", err)
			continue
		}
		certs, err := pki.ParseCerts(b)
		if err != nil {
			c.reportProblem("the certificate from overlord %s cannot be read: %v", of, err)
			continue
		}
		switch leaf, now := certs[0], time.Now(); {
		case now.After(leaf.NotAfter):
			c.reportProblem("the certificate of %s from overlord %s expired at %s; the agent must enrol again",
				leaf.Subject.CommonName, of, phrase.Stamp(leaf.NotAfter.UnixMilli()))
		case now.Before(leaf.NotBefore):
			c.reportProblem("the certificate from overlord %s is not valid until %s; the local clock is behind",
				of, phrase.Stamp(leaf.NotBefore.UnixMilli()))
		default:
			c.reportOK("certificate of %s from overlord %s is valid until %s",
				leaf.Subject.CommonName, of, phrase.Stamp(leaf.NotAfter.UnixMilli()))
		}
	}
	trust, err := rootOf(state)
	if err != nil {
		c.reportProblem("the root certificate of the fleet cannot be read: %v", err)
	}
	return trust
}

// rootOf loads an agent's trust root.
func rootOf(state string) (*pki.Trust, error) {
	b, err := os.ReadFile(filepath.Join(state, "root.crt"))
	if err != nil {
		return nil, err
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return nil, err
	}
	return pki.NewTrust(certs[0])
}

// reach connects to an overlord, verifies it as the agent does, and checks its clock.
func (c *funcCheck) reach(ctx context.Context, addr string, trust *pki.Trust) {
	addr, err := client.Address(addr)
	if err != nil {
		c.reportProblem("%s", call.DetailOf(err))
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, hosturl.HTTPS(addr)+"/", nil)
	if err != nil {
		c.reportProblem("%v", err)
		return
	}
	tr := &http.Transport{TLSClientConfig: &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection is stricter: role, root and signer
		VerifyConnection:   trust.VerifyOverlord(""),
	}}
	defer tr.CloseIdleConnections()
	resp, err := tr.RoundTrip(req)
	if err != nil {
		c.reportProblem("cannot connect to the overlord at %s: %v", addr, err)
		return
	}
	resp.Body.Close()
	c.reportOK("the overlord at %s answers", addr)
	if t, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		c.clock("the overlord at "+addr, t)
	}
}
