package client

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/trust/pki"
)

// checkpointsFile, beside the contexts, holds this user's newest checkpoint of each audit log.
const checkpointsFile = "checkpoints"

// Root returns the root certificate of the fleet: the context's, or the one in
// the state directory.
func (c *Conn) Root() (*x509.Certificate, error) {
	if c.trust != nil {
		return c.trust.Root(), nil
	}
	b, err := os.ReadFile(filepath.Join(c.state, "ca", "root.crt"))
	if err != nil {
		return nil, fmt.Errorf("read the fleet's root certificate: %w", err)
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return nil, fmt.Errorf("read the fleet's root certificate: %w", err)
	}
	return certs[0], nil
}

// AuditHead fetches the newest checkpoint of the audit log and stores it in dir, beside the contexts. The
// checkpoint must be signed by a log key that the fleet's root certified, and must continue before, the
// one that this user saw last (size 0 if none). If the overlord was rolled back, or shows different logs
// to different people, the error has the code AuditRefused.
func (c *Conn) AuditHead(ctx context.Context, dir string) (head, before audit.Checkpoint, err error) {
	root, err := c.Root()
	if err != nil {
		return head, before, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return head, before, fmt.Errorf("save the audit checkpoint: %w", err)
	}
	d, err := pki.OpenDir(dir)
	if err != nil {
		return head, before, fmt.Errorf("save the audit checkpoint: %w", err)
	}
	defer d.Close() // WriteFile has synced
	memories, err := readMemories(d)
	if err != nil {
		return head, before, err
	}
	status, err := c.Fleet.Status(ctx, &apipb.StatusRequest{})
	if err != nil {
		return head, before, fmt.Errorf("get the audit log's ID: %w", err)
	}
	logID := status.GetLogId()
	before = memories[logID].Checkpoint
	m, err := c.Audit.Head(ctx, &apipb.AuditHeadRequest{Remembered: memories[logID].Note})
	if err != nil {
		return head, before, fmt.Errorf("get the audit log's latest checkpoint: %w", err)
	}
	memory, err := memories.Accept(&fleetpb.LogHead{
		Checkpoint: m.GetCheckpoint(), LogKey: m.GetLogKey(), Proof: m.GetProof(), Recovery: m.GetRecovery(),
		RecoveriesBefore: m.GetRecoveriesBefore(),
	}, auditTrust(root))
	if err != nil {
		return head, before, err
	}
	if memory.Checkpoint.LogID != logID {
		return head, before, call.Errorf(call.AuditRefused,
			"the overlord sent a checkpoint of audit log %s, but reports that its log is %s",
			memory.Checkpoint.LogID, logID)
	}
	memories[logID] = memory
	if err := d.WriteFile(checkpointsFile, memories.Marshal()); err != nil {
		return head, before, fmt.Errorf("save the audit checkpoint: %w", err)
	}
	return memory.Checkpoint, before, nil
}

func readMemories(d *pki.Dir) (audit.Memories, error) {
	b, err := d.ReadFile(checkpointsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return audit.Memories{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the saved audit checkpoint: %w", err)
	}
	m, err := audit.ParseMemories(b)
	if err != nil {
		return nil, fmt.Errorf("read the saved audit checkpoint: %s/%s: %w", d.Path(), checkpointsFile, err)
	}
	return m, nil
}

// auditTrust returns an audit.Trust that verifies statements against root.
func auditTrust(root *x509.Certificate) audit.Trust {
	return audit.Trust{
		LogKey: func(signed []byte) (string, string, ed25519.PublicKey, error) {
			k, err := pki.OpenLogKey(root, signed)
			if err != nil {
				return "", "", nil, err
			}
			if time.Now().After(k.NotAfter) {
				return "", "", nil, fmt.Errorf("the audit log key of %s expired on %s",
					k.Overlord, k.NotAfter.UTC().Format(time.RFC3339))
			}
			return k.LogID, k.Overlord, k.PublicKey, nil
		},
		Recovery: func(signed []byte) (*fleetpb.Recovery, error) { return pki.OpenRecovery(root, signed) },
	}
}
