package order

import (
	"context"
	"encoding/hex"
	"fmt"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/client"
	"dominion/internal/document"
)

// VerifyLog has the overlord check its audit log, and then checks the newest checkpoint against the one that this user
// saw last. A log that does not verify is no error.
func VerifyLog(
	ctx context.Context, conn *client.Conn, progress func(checked, total uint64),
) (doc document.Verification, head audit.Checkpoint, err error) {
	if err := verifyRecords(ctx, conn, &doc, progress); err != nil {
		return doc, head, err
	}
	dir, err := client.ContextsDir()
	if err != nil {
		return doc, head, err
	}
	head, before, err := conn.AuditHead(ctx, dir)
	switch {
	case call.CodeOf(err) == call.AuditRefused:
		doc.Head = call.DetailOf(err)
	case err != nil && doc.Problem == "":
		return doc, head, err
	case err == nil:
		doc.LogID, doc.Epoch, doc.Size, doc.Before = head.LogID, head.Epoch, head.Size, before.Size
		doc.Root = hex.EncodeToString(head.Root[:])
	}
	doc.OK = doc.Problem == "" && doc.Head == ""
	return doc, head, nil
}

// verifyRecords has the overlord check its store.
func verifyRecords(
	ctx context.Context, conn *client.Conn, doc *document.Verification, progress func(checked, total uint64),
) error {
	stream, err := conn.Audit.Verify(ctx, connect.NewRequest(&apipb.AuditVerifyRequest{}))
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // the stream is finished or abandoned
	for stream.Receive() {
		m := stream.Msg()
		progress(m.GetChecked(), m.GetTotal())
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
