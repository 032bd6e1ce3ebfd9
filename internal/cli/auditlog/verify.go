package auditlog

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/logcompare"
	"dominion/internal/front/order"
	"dominion/internal/text/phrase"
)

func (a *app) auditVerifyCmd() *cobra.Command {
	var fleet bool
	cmd := &cobra.Command{
		Use: "verify", Short: "Check that nothing was changed or removed",
		Long: `Verify asks the overlord to check every record, stored result and checkpoint,
and names the first bad record. The command then makes two checks on your own
computer: that the newest checkpoint (the signed size and hash of the log) is
signed by a key that the fleet has certified, and that the log still contains
everything that it had at your last verification.

With --fleet, the command also reads the whole log, computes its root hash, and
compares the log with the signed log that each machine keeps itself. Run this on
an operator's computer, because an attacker who controls the overlord's host
could also tamper with a check that runs there.

Some differences are expected. Calls that were lost when the overlord was
restored from a backup are listed as explained, once the restore is confirmed.
Answers from a machine that has since been replaced are counted, but not
compared. For a machine that was reverted to a snapshot, see
"dominion audit explain".

--fleet leaves out the machines below sub-overlords, and then exits with 3. To
compare them, run the command against each sub-overlord.

--fleet needs about 150 bytes of temporary space for each record, in TMPDIR or
/var/tmp.`,
		Example: `  # Check the overlord's log
  dominion audit verify
  # Compare it with the machines' logs
  dominion audit verify --fleet --overlord dc1.example.org`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		return a.auditVerify(ctx, conn, fleet)
	})
	cmd.Flags().BoolVar(&fleet, "fleet", false, "also compare with the machines' signed logs")
	return cmd
}

// verifyDoc is the JSON outcome of audit verify.
type verifyDoc struct {
	document.Verification
	Fleet *logcompare.Report `json:"fleet,omitempty"` // with --fleet
}

func (a *app) auditVerify(ctx context.Context, conn *client.Conn, fleet bool) error {
	bar := a.Bar()
	checked, head, err := order.VerifyLog(ctx, conn, "", func(checked, total uint64) {
		bar.ShowText(fmt.Sprintf("%d/%d records verified", checked, total))
	})
	if bar.Clear(); err != nil {
		return err
	}
	doc := verifyDoc{Verification: checked}
	if fleet && doc.OK {
		if doc.Fleet, err = logcompare.Compare(ctx, conn, head); err != nil {
			return err
		}
		doc.OK = len(doc.Fleet.Differences) == 0
	}
	return a.verdict(doc)
}

// verdict prints the outcome, and returns an error if any check failed.
func (a *app) verdict(doc verifyDoc) error {
	if a.Output != cli.OutText {
		if err := a.Document(doc); err != nil {
			return err
		}
		if doc.OK {
			return doc.checkCoverage()
		}
		return cli.QuietExit(cli.ExitFailed)
	}
	if doc.Fleet != nil {
		if err := a.Write([]byte(doc.Fleet.String())); err != nil {
			return err
		}
		a.suggestExplaining(doc.Fleet.Gaps)
	}
	switch {
	case doc.Problem+doc.Head != "":
		return cli.ExitWith(cli.ExitFailed, doc.Verdict())
	case !doc.OK && doc.Fleet.CountRefusals() > 0:
		return cli.ExitWith(cli.ExitFailed, phrase.Plural(doc.Fleet.CountRefusals(), "machine")+
			" refused the order, so the comparison is incomplete; repeat it as an operator who may call agent.log there")
	case !doc.OK:
		return cli.ExitWith(cli.ExitFailed, fmt.Sprintf("the machines' logs and the overlord's differ: %s", phrase.Plural(len(doc.Fleet.Differences), "difference")))
	}
	if err := a.Text("%s\n", doc.Verdict()); err != nil {
		return err
	}
	return doc.checkCoverage()
}

// checkCoverage returns the exit status of a comparison that has left out the machines of sites. The report names them.
func (doc verifyDoc) checkCoverage() error {
	if doc.Fleet != nil && doc.Fleet.Subs != "" {
		return cli.QuietExit(cli.ExitIncomplete)
	}
	return nil
}
