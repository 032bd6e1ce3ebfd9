package provisiond

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"dominion/internal/provision/wire"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
)

// reportOption makes the program report the outcome of a boot, instead of asking for a script.
const reportOption = "--report"

// installedEnv names a file that a reported installation creates. The initramfs then restarts the machine.
const installedEnv = "DOMINION_INSTALLED"

// An unreported installation is repeated, so its report outlasts a restart of the overlord.
const (
	reportRounds    = 2
	installedRounds = 60
	reportTime      = 30 * time.Second // of one request
)

// report runs "provisiond --report OUTCOME [TEXT]".
func (p *program) report(ctx context.Context, words []string) int {
	if len(words) == 0 || !wire.IsOutcome(words[0]) {
		fmt.Fprintf(p.Stderr, "provisiond: %v: %s requires finished, installed or failed\n", errUsage, reportOption)
		return exitUsage
	}
	outcome := words[0]
	err := p.sendReport(ctx, outcome, truncate.Line(strings.Join(words[1:], " "), maxDetail))
	if mark := p.getenv(installedEnv); err == nil && outcome == wire.Installed && mark != "" {
		err = os.WriteFile(mark, nil, 0o600)
	}
	if err != nil {
		fmt.Fprintf(p.Stderr, "provisiond: report %s: %v\n", outcome, err)
		return exitUsage
	}
	return 0
}

func (p *program) getenv(name string) (value string) {
	for _, kv := range p.Environ {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			value = v
		}
	}
	return value
}

// bootLink returns the link of this boot and its servers. They come from the script's session or, outside of
// a script, from the kernel's command line.
func (p *program) bootLink() (*link, []string, error) {
	if p.getenv(sessionEnv) == "" {
		d, err := p.newDaemon(options{servers: []string{"-"}, port: defaultPort, state: stateInit})
		if err != nil {
			return nil, nil, err
		}
		return d.link, d.servers, nil
	}
	sess, err := p.session()
	if err != nil {
		return nil, nil, err
	}
	if sess.State != stateInit {
		return nil, nil, errors.New("--report works only in a script of the state init")
	}
	l, err := newLink(sess.identity)
	return l, sess.Servers, err
}

func (p *program) sendReport(ctx context.Context, outcome, detail string) error {
	l, servers, err := p.bootLink()
	if err != nil {
		return err
	}
	defer l.close()
	left := reportRounds
	if outcome == wire.Installed {
		left = installedRounds
	}
	for {
		final := true
		for _, server := range servers {
			if err = l.report(ctx, server, outcome, detail); err == nil {
				return nil
			}
			final = final && isPermanent(err)
		}
		if left--; final || left == 0 || await.Sleep(ctx, p.pause) != nil {
			return err
		}
	}
}

func (l *link) report(ctx context.Context, server, outcome, detail string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, reportTime, fmt.Errorf("no answer within %s", reportTime))
	defer cancel()
	resp, err := l.post(ctx, server, wire.Path+"report", wire.Request{HWAddr: l.HWAddr, Nonce: l.Nonce, Outcome: outcome, Detail: detail}, http.StatusNoContent)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
