package console

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"dominion/internal/work/mistake"
	"dominion/module"
)

// collectMistakes returns a context whose likely mistakes appear in the draft's preview.
func (d *draft) collectMistakes(ctx context.Context) context.Context {
	return mistake.WithCollector(ctx, &mistake.Collector{
		Warn:       func(text string) { d.Mistakes.Tell("%s", text) },
		Note:       func(text string) { d.Notes.Tell("%s", text) },
		HowToForce: `tick "Send anyway"`,
	})
}

// weighMistakes sets NeedsForce, and reports whether the operator has overridden a refusal.
func (d *draft) weighMistakes(ctx context.Context) bool {
	if d.Schema.Effect != module.Read {
		d.refusal = mistake.Refuse(ctx)
	}
	d.NeedsForce = d.refusal != nil
	return d.NeedsForce && d.IsForced()
}

// DigestMistakes returns the value of the checkbox, so that a tick covers only the mistakes that were shown with it.
func (d *draft) DigestMistakes() string {
	sum := sha256.Sum256([]byte(strings.Join(d.Mistakes, "\n")))
	return hex.EncodeToString(sum[:8])
}

// IsForced reports whether the operator insists on the order, with the mistakes that it has now.
func (d *draft) IsForced() bool { return d.Form.Get("force") == d.DigestMistakes() }

// runWithWarnings carries an action out, and adds the warnings that its command would print.
func runWithWarnings(ctx context.Context, do action, r *request) (outcome, error) {
	var warnings []string
	warn := func(text string) { warnings = append(warnings, text) }
	collector := &mistake.Collector{Warn: warn, Note: warn, HowToForce: "run this command with --force"}
	out, err := do(mistake.WithCollector(ctx, collector), r)

	out.result.Warnings = limitLines(append(warnings, out.result.Warnings...))
	return out, err
}
