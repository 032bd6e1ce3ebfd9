package provision

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/provision/wire"
	"dominion/internal/text/truncate"
)

// MaxFailures is the number of failed boots in a row that stops a node.
const MaxFailures = 3

// maxReason limits the stored reason of a failure, in bytes.
const maxReason = 300

// Stopped reports whether the node has failed too often, and waits for an operator.
func (n *Node) Stopped() bool { return n.DecideBoot() == BootProvision && n.Failures >= MaxFailures }

// whyStopped returns the text for the screen of a stopped node.
func (n *Node) whyStopped() string {
	reason := strings.ReplaceAll(truncate.Bytes(n.FailureReason, 110), ";", ",") // in iPXE, a semicolon begins a command
	return fmt.Sprintf("stopped after %d failed boots: %s. To try again, run: dominion node retry %s", n.Failures, reason, n.Name)
}

// report is POST report. A script can report before it ends, since it may restart the machine.
func (s *Service) report(w http.ResponseWriter, r *http.Request) error {
	req, err := body(w, r)
	if err != nil {
		return err
	}
	from, err := source(r)
	if err != nil {
		return err
	}
	if !wire.IsOutcome(req.Outcome) {
		return invalid(fmt.Errorf("%w: the outcome must be finished, installed or failed", ErrRequest))
	}
	err = s.updateBoot(r.Context(), func(tx Tx) (Node, Nonce, error) {
		n, nonce, err := s.reporting(tx, proof{hwaddrs: req.HWAddr, nonce: req.Nonce, source: from})
		if err == nil {
			err = s.mayRecord(n.Name)
		}
		if err == nil {
			err = s.settle(tx, &n, &nonce, req.Outcome, req.Detail)
		}
		return n, nonce, err
	})
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// reporting authenticates a node that reports on its boot. It accepts a used nonce, because the new system
// may enrol before the script ends.
func (s *Service) reporting(v View, p proof) (Node, Nonce, error) {
	n, nonce, err := s.booting(v, p)
	if err == nil && !s.cfg.Now().Before(nonce.Expires) {
		err = denied(n.Name, "the nonce expired")
	}
	return n, nonce, err
}

// updateBoot runs a transaction that may settle a boot, and then shows the boot's outcome in its progress.
func (s *Service) updateBoot(ctx context.Context, fn func(tx Tx) (Node, Nonce, error)) error {
	var n Node
	var nonce Nonce
	err := s.cfg.Store.Update(ctx, func(tx Tx) (err error) {
		n, nonce, err = fn(tx)
		return err
	})
	if err == nil && nonce.Outcome != "" {
		s.progress.end(&n, nonce.Outcome)
	}
	return err
}

// settle stores the outcome of a boot in its node and nonce. A later outcome replaces an earlier one, so a
// script that fails after it reported an installation runs again. A repeated outcome changes nothing.
func (s *Service) settle(tx Tx, n *Node, nonce *Nonce, outcome, reason string) error {
	if outcome == nonce.Outcome || outcome == wire.Finished && nonce.Outcome == wire.Installed {
		return nil
	}
	now, wasStopped := s.cfg.Now(), n.Stopped()
	nonce.Outcome = outcome
	if !n.Installed.IsZero() { // This outcome takes back the installation.
		n.WasProvisioned = true
	}
	n.Boot, n.Installed, n.Failures, n.FailureReason = BootProvision, time.Time{}, 0, ""
	rec := &auditpb.Record{TimeMs: now.UnixMilli(), Actor: "node/" + n.Name, Subject: n.Name}
	switch {
	case outcome == wire.Installed:
		n.Boot, n.Installed = BootLocal, now
		n.WasProvisioned = false
		rec.Action, rec.Detail = "node.installed", "it boots from its disk from now on"
	case outcome == wire.Failed && n.Enabled: // a disabled node fails on purpose
		n.Failures, n.FailureReason = nonce.Failures+1, cmp.Or(truncate.Line(reason, maxReason), "no reason was reported")
		rec.Action, rec.Detail = "node.failed", fmt.Sprintf("boot %d of %d: %s", n.Failures, MaxFailures, n.FailureReason)
	}
	var err error
	switch {
	case n.Stopped():
		err = tx.Alarm(n.Name, true, fmt.Sprintf("stopped after %d failed boots: %s; to try again, run: dominion node retry %s", n.Failures, n.FailureReason, n.Name))
	case wasStopped:
		err = tx.Alarm(n.Name, false, "the node has now booted successfully")
	}
	if err == nil && rec.Action != "" {
		err = tx.Audit(rec)
	}
	if err == nil {
		err = tx.PutNonce(*nonce)
	}
	if err != nil {
		return err
	}
	return tx.PutNode(*n)
}

// silentFailure returns why a node's last boot counts as failed although it reported no failure, or "". The node
// now boots again. A boot that enrolled a minion, or that lasted as long as its nonce, has not failed. Nor has
// a mere request for the iPXE script, as curl makes it.
func (s *Service) silentFailure(n *Node, last *Nonce, booted Booted) string {
	hasConnected := s.cfg.LastConnect(n.Name).After(last.Created) // An agent that keeps its key needs no token.
	switch {
	case !last.open(s.cfg.Now()) || !n.Enabled:
		return ""
	case last.Outcome == wire.Finished && booted.HasEnrolled && !hasConnected:
		return "its node script finished, but it restarted before its agent enrolled"
	case last.Outcome != "":
		return ""
	case !last.Claimed.IsZero():
		return "it restarted before its script reported a result"
	case s.progress.isStarting(n.Name):
		return "it loaded its kernel, and restarted before it asked for its script"
	}
	return ""
}

// settleLast closes the count of a node's last boot, if that reported no failure. The caller stores the node.
func (s *Service) settleLast(tx Tx, n *Node) error {
	last, ok, err := tx.NonceOf(n.Name)
	if err != nil || !ok {
		return err
	}
	booted, err := tx.Booted(n.Name)
	if err != nil {
		return err
	}
	if reason := s.silentFailure(n, &last, booted); reason != "" {
		return s.settle(tx, n, &last, wire.Failed, reason)
	}
	if last.Outcome == "" && !last.open(s.cfg.Now()) {
		n.Failures, n.FailureReason = 0, ""
	}
	return nil
}

// endBoot withdraws a node's nonce, and remembers whether an agent has used its token.
func endBoot(tx Tx, node string) error {
	last, _, err := tx.NonceOf(node)
	if err == nil && !last.Used.IsZero() {
		err = tx.UpdateBooted(node, func(b *Booted) { b.HasEnrolled = true })
	}
	if err != nil {
		return err
	}
	return tx.DeleteNonce(node)
}
