package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/stream"
)

// knownDir, beside the contexts, has a directory for each root key, with a file for each machine. The file has
// the fingerprint of the machine's key, and the name of the overlord whose audit log vouched for it. A
// file without that name pins the key. No context can have this name, because of the underscore.
const knownDir = "known_machines"

const maxProof = 256 << 10 // bytes of a proof of enrolment

// machineKey is the certificate that a machine has shown in the handshake of a job's stream.
type machineKey struct {
	job        call.JobID
	name       string
	leaf, root *x509.Certificate
}

func (k machineKey) file() string {
	return path.Join(findKeysDir(pki.Pin(k.root)), k.name)
}

// checkMachineKey accepts the key that this user remembers for the machine. An overlord can make a
// certificate for any name, so another key needs proof that its certificate is on the audit log.
func (c *Conn) checkMachineKey(ctx context.Context, k machineKey, opt StreamOptions) error {
	dir, err := Endpoint{Contexts: opt.Dir}.contexts()
	if err != nil {
		return err
	}
	d, err := pki.OpenDir(dir)
	if err != nil {
		return fmt.Errorf("read the known machine keys: %w", err)
	}
	defer d.Close() // WriteFile has synced
	key := pki.FingerprintOf(k.leaf)
	known, _, err := readKnownKey(d, k.file())
	if err != nil || known == key {
		return err
	}
	dirs, err := c.listKeysDirs(ctx, d, pki.Pin(k.root))
	if err != nil {
		return err
	}
	unlock, err := lockKnownKeys(ctx, d)
	if err != nil {
		return err
	}
	defer unlock()
	known, overlord, err := findKnownKey(d, dirs, k.name) // another process may have learnt it
	if err != nil || known == key {
		return err
	}
	refuse := func(why string) error {
		return call.Errorf(call.Denied, "%s presented the unknown key %s: %s. Somebody may be impersonating the "+
			"machine. If you have verified that key on the machine itself, save it in %s",
			k.name, key, why, filepath.Join(dir, k.file()))
	}
	if known != "" && overlord == "" {
		return refuse("you have pinned " + known)
	}
	if known != "" && c.mayHaveRoster() {
		return refuse("its previous key was " + known + ", and with a roster, the overlord alone cannot confirm a " +
			"new key")
	}
	memories, err := readMemories(d)
	if err != nil {
		return err
	}
	e, err := c.proveEnrolment(ctx, memories, k)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return refuse("there is no proof of its enrolment: " + call.DetailOf(err))
	}
	if err := d.WriteFile(checkpointsFile, memories.Marshal()); err != nil {
		return fmt.Errorf("save the key of %s: %w", k.name, err)
	}
	if known != "" && e.overlord != overlord {
		return refuse(fmt.Sprintf("overlord/%s confirms the key, but the machine previously belonged to overlord/%s",
			e.overlord, overlord))
	}
	if err := d.WriteFile(k.file(), []byte(key+" "+e.overlord+"\n")); err != nil {
		return err
	}
	if opt.OnNewKey != nil {
		opt.OnNewKey(e.message(k.name, known, key))
	}
	return nil
}

// readKnownKey returns empty strings for a machine that is not known.
func readKnownKey(d *pki.Dir, file string) (key, overlord string, err error) {
	b, err := d.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", nil
	}
	if err != nil {
		return "", "", err
	}
	key, overlord, _ = strings.Cut(strings.TrimSpace(string(b)), " ")
	if pki.CheckPin(key) != nil {
		return "", "", fmt.Errorf("%s does not begin with a key fingerprint (sha256:…); correct or remove the file",
			filepath.Join(d.Path(), file))
	}
	return key, overlord, nil
}

// lockKnownKeys lets one process at a time learn a key, so that each checkpoint must continue the one
// before. Ansible starts many at once.
func lockKnownKeys(ctx context.Context, d *pki.Dir) (unlock func(), err error) {
	f, err := d.Root().OpenFile(knownDir+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the known machine keys: %w", err)
	}
	for {
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return func() { f.Close() }, nil
		}
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = await.Sleep(ctx, 5*time.Millisecond)
		}
		if err != nil {
			f.Close()
			return nil, fmt.Errorf("lock the known machine keys: %w", err)
		}
	}
}

// enrolment is the verified audit record of a certificate.
type enrolment struct {
	overlord string // whose log has it
	index    int64
	record   *audit.Record
}

func (e enrolment) message(machine, former, key string) string {
	what := fmt.Sprintf("first connection to %s: its key %s", machine, key)
	if former != "" {
		what = fmt.Sprintf("WARNING: the key of %s has changed, which can happen after a reinstallation. It was %s. "+
			"The new key %s", machine, former, key)
	}
	return fmt.Sprintf("%s is recorded in the audit log of overlord/%s (record %d, %s %s)",
		what, e.overlord, e.index, e.record.Action, time.UnixMilli(e.record.TimeMs).UTC().Format(time.RFC3339))
}

// proveEnrolment fetches and checks the audit record of a certificate. It adds the log's checkpoint to memories.
// Once they are saved, the overlord can never show this user a log without that record.
func (c *Conn) proveEnrolment(ctx context.Context, memories audit.Memories, k machineKey) (enrolment, error) {
	digest := sha256.Sum256(k.leaf.Raw)
	proof, err := c.askEnrolment(ctx, stream.EnrolmentArgs{
		Job: k.job.String(), Digest: digest[:], SinceMs: k.leaf.NotBefore.UnixMilli(), Checkpoints: memories.Notes(),
	})
	if err != nil {
		return enrolment{}, err
	}
	e, memory, err := checkEnrolment(proof, memories, k)
	if err != nil {
		return enrolment{}, err
	}
	memories[memory.Checkpoint.LogID] = memory
	return e, nil
}

// checkEnrolment checks a proof from an overlord that may lie.
func checkEnrolment(proof stream.EnrolmentResult, memories audit.Memories, k machineKey) (e enrolment, m audit.Memory, err error) {
	head := new(fleetpb.LogHead)
	if err := proto.Unmarshal(proof.Head, head); err != nil {
		return e, m, fmt.Errorf("decode the audit log's checkpoint: %w", err)
	}
	trust := auditTrust(k.root)
	if _, e.overlord, _, err = trust.LogKey(head.GetLogKey()); err != nil {
		return e, m, err
	}
	if m, err = memories.Accept(head, trust); err != nil {
		return e, m, err
	}
	if err := audit.CheckInclusion(proof.Proof, proof.Index, proof.Leaf, m.Checkpoint); err != nil {
		return e, m, err
	}
	if e.record, err = audit.Decode(proof.Leaf); err != nil {
		return e, m, err
	}
	e.index = proof.Index
	digest := sha256.Sum256(k.leaf.Raw)
	if !bytes.Equal(e.record.Digest, digest[:]) || strings.TrimPrefix(e.record.Subject, "overlord/") != k.name ||
		!slices.Contains([]string{"enrolled", "renewed", "relayed", "cert.adopt"}, e.record.Action) {
		return e, m, fmt.Errorf("audit record %d does not refer to this certificate", e.index)
	}
	return e, m, nil
}

func (c *Conn) askEnrolment(ctx context.Context, in stream.EnrolmentArgs) (out stream.EnrolmentResult, err error) {
	b, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.base+stream.Path+in.Job+"/enrolment", bytes.NewReader(b))
	if err != nil {
		return out, err
	}
	resp, err := c.client.Do(req)
	if err != nil {
		return out, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return out, c.refusalOf(resp)
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, maxProof)).Decode(&out)
	return out, err
}
