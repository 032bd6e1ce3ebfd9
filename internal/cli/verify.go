package cli

import (
	"context"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/phrase"
)

func (a *App) auditVerifyCmd() *cobra.Command {
	var fleet bool
	cmd := &cobra.Command{
		Use: "verify", Short: "Check that nothing was changed or removed",
		Long: `Verify has the overlord check every record, stored result and checkpoint, and
names the first bad record. It then checks locally that the newest checkpoint is
signed by a certified key, and continues the one that it saw last time.

--fleet also reads the whole log, computes its root, and compares it with each
minion's own signed log. Run that on an operator's machine, not on the
overlord's host. Calls that a restore has lost are listed as explained, once the
restore is confirmed. Answers of a machine that was replaced are only counted.
Machines below a sub-overlord are compared when you ask that sub-overlord.`,
		Example: `  # Check the overlord's log
  dominion audit verify
  # Compare it with the machines' logs
  dominion audit verify --fleet --overlord dc1.example.org`,
		Args: Args(0, 0, "flags only"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		return a.auditVerify(ctx, conn, fleet)
	})
	cmd.Flags().BoolVar(&fleet, "fleet", false, "also compare with the machines' signed logs")
	return cmd
}

// verifyDoc is the JSON outcome of audit verify.
type verifyDoc struct {
	OK      bool      `json:"ok"`
	Records uint64    `json:"records"`              // checked
	Pruned  uint64    `json:"pruned,omitempty"`     // records that have only their hash left
	LogID   string    `json:"log_id,omitempty"`     // of the checkpoint
	Epoch   uint64    `json:"epoch"`                // grows with each recovery
	Size    int64     `json:"size"`                 // of the checkpoint
	Root    string    `json:"root,omitempty"`       // hex
	Before  int64     `json:"seen_before"`          // size of the last checkpoint seen here, or 0
	Index   *int64    `json:"index,omitempty"`      // of the first bad record
	Problem string    `json:"problem,omitempty"`    // what is wrong with it
	Fleet   *fleetDoc `json:"fleet,omitempty"`      // with --fleet
	Head    string    `json:"head_error,omitempty"` // why the checkpoint was refused
}

func (a *App) auditVerify(ctx context.Context, conn *client.Conn, fleet bool) error {
	doc := verifyDoc{}
	if err := a.verifyRecords(ctx, conn, &doc); err != nil {
		return err
	}
	dir, err := client.ContextsDir()
	if err != nil {
		return err
	}
	head, before, err := conn.AuditHead(ctx, dir)
	switch {
	case call.CodeOf(err) == call.AuditRefused:
		doc.Head = call.DetailOf(err)
	case err != nil && doc.Problem == "":
		return err
	case err == nil:
		doc.LogID, doc.Epoch, doc.Size, doc.Root, doc.Before = head.LogID, head.Epoch, head.Size, fmt.Sprintf("%x", head.Root[:]), before.Size
	}
	doc.OK = doc.Problem == "" && doc.Head == ""
	if fleet && doc.OK {
		if doc.Fleet, err = a.verifyFleet(ctx, conn, head); err != nil {
			return err
		}
		doc.OK = len(doc.Fleet.Differences) == 0
	}
	return a.verdict(doc)
}

// verifyRecords has the overlord check its store.
func (a *App) verifyRecords(ctx context.Context, conn *client.Conn, doc *verifyDoc) error {
	bar := a.Bar()
	defer bar.Clear()
	stream, err := conn.Audit.Verify(ctx, connect.NewRequest(&apipb.AuditVerifyRequest{}))
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // the stream is finished or abandoned
	for stream.Receive() {
		m := stream.Msg()
		bar.ShowText(fmt.Sprintf("%d/%d records verified", m.GetChecked(), m.GetTotal()))
		doc.Records = max(doc.Records, m.GetChecked())
		if p := m.GetProblem(); p != nil {
			doc.Problem = p.GetWhat()
			if p.GetIndex() >= 0 {
				doc.Index = new(p.GetIndex())
			}
			return nil
		}
		if m.GetOk() {
			doc.Records, doc.Pruned = max(doc.Records, m.GetSize()), m.GetPruned()
			return nil
		}
	}
	if err := stream.Err(); err != nil {
		return fmt.Errorf("verify the audit log: %w", err)
	}
	return call.Errorf(call.Internal, "the overlord ended its verification without a verdict")
}

// verdict prints the outcome, and returns an error if any check failed.
func (a *App) verdict(doc verifyDoc) error {
	if a.Output != OutText {
		if err := a.Document(doc); err != nil {
			return err
		}
		if doc.OK {
			return nil
		}
		return QuietExit(ExitFailed)
	}
	if doc.Fleet != nil {
		if err := a.Write([]byte(doc.Fleet.String())); err != nil {
			return err
		}
	}
	switch {
	case doc.Index != nil:
		return ExitWith(ExitFailed, fmt.Sprintf("record %d does not verify: %s", *doc.Index, doc.Problem))
	case doc.Problem != "":
		return ExitWith(ExitFailed, "the audit log does not verify: "+doc.Problem)
	case doc.Head != "":
		return ExitWith(ExitFailed, "the overlord's checkpoint is refused: "+doc.Head)
	case !doc.OK:
		return ExitWith(ExitFailed, fmt.Sprintf("the machines' logs and the overlord's differ: %s", phrase.Plural(len(doc.Fleet.Differences), "difference")))
	}
	seen := "seen for the first time"
	if doc.Before > 0 {
		seen = fmt.Sprintf("continues the %d records seen before", doc.Before)
	}
	pruned := ""
	if doc.Pruned > 0 {
		pruned = fmt.Sprintf(", %d of them only as hashes", doc.Pruned)
	}
	return a.Text("%d records verified%s; checkpoint of log %s, epoch %d, %d records, %s\n", doc.Records, pruned, doc.LogID, doc.Epoch, doc.Size, seen)
}
