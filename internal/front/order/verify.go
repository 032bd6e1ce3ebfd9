package order

import (
	"context"
	"encoding/hex"
	"fmt"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
)

// VerifyLog has the overlord check its audit log, and then checks the newest checkpoint against the one that this user
// saw last. A log that does not verify is no error. dir is that of fetchHead.
func VerifyLog(
	ctx context.Context, conn *client.Conn, dir string, progress func(checked, total uint64),
) (doc document.Verification, head audit.Checkpoint, err error) {
	if err := verifyRecords(ctx, conn, &doc, progress); err != nil {
		return doc, head, err
	}
	head, before, err := fetchHead(ctx, conn, dir)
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
	stream, err := conn.Audit.Verify(ctx, &apipb.AuditVerifyRequest{})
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
	return call.Errorf(call.Internal, "the overlord finished the verification without a result")
}

// ProveRecords checks that the newest signed checkpoint covers the records, and gives each its proof. A record whose
// content was removed gets none.
func ProveRecords(ctx context.Context, conn *client.Conn, dir string, records []document.Record) error {
	head, _, err := fetchHead(ctx, conn, dir)
	if err != nil {
		return err
	}
	for i, r := range records {
		if len(r.Leaf) == 0 {
			continue
		}
		ask := &apipb.ProveRecordRequest{Index: r.Index, Size: uint64(head.Size)}
		resp, err := conn.Proofs.ProveRecord(ctx, ask)
		if err != nil {
			return fmt.Errorf("request the proof of record %d: %w", r.Index, err)
		}
		if err := audit.CheckInclusion(resp.GetProof(), int64(r.Index), r.Leaf, head); err != nil {
			return call.Errorf(call.AuditRefused, "%v; see: dominion audit verify", err)
		}
		p := &document.Proof{LogID: head.LogID, Size: head.Size, Root: hex.EncodeToString(head.Root[:])}
		for _, hash := range resp.GetProof() {
			p.Hashes = append(p.Hashes, hex.EncodeToString(hash))
		}
		records[i].Proof = p
	}
	return nil
}

// fetchHead is Conn.AuditHead. An empty dir stands for the folder of the user's contexts.
func fetchHead(ctx context.Context, conn *client.Conn, dir string) (head, before audit.Checkpoint, err error) {
	if dir == "" {
		if dir, err = client.ContextsDir(); err != nil {
			return head, before, err
		}
	}
	return conn.AuditHead(ctx, dir)
}
