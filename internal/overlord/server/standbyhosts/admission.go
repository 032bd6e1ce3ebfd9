package standbyhosts

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/sys/hook"
	"dominion/internal/wire/enrol"
)

// Each host has its own settings and hooks that decide who may enrol. The store has their digest, so that a failover
// cannot bring back what root has removed on the active host, or skip a hook.

// admissionEvery is how soon the store learns of a changed hook, which needs no reload.
const admissionEvery = 5 * time.Second

const admissionParts = "autosign, provision.approve, sso, or the hooks in request/pre and sign/pre"

// metaAdmission holds the digest of the settings and hooks that admit machines and people.
var metaAdmission = meta.NewKey[admissionRecord]("admission", meta.JSON, meta.Warn)

type admissionRecord struct {
	Digest string `json:"digest"`
	Mark   string `json:"mark"` // Mark identifies the state directory that may change Digest.
	Host   string `json:"host"`
}

type admission struct {
	hooksDir string
	settings atomic.Pointer[[]byte] // settings has the JSON of those that are in force.
	foreign  atomic.Pointer[string] // foreign names the host that this one differs from, or is nil.

	mu    sync.Mutex // mu is held while the record is read or written.
	saved admissionRecord
}

// NoteAdmission takes the configuration whose rules of admission are now in force.
func (hs *Host) NoteAdmission(c settings.Config) {
	text, _ := json.Marshal([]any{c.Autosign, c.Provision.Approve, c.SSO}) // They have come from YAML.
	hs.admission.settings.Store(&text)
}

func (hs *Host) digestAdmission() string {
	digest := sha256.New()
	digest.Write(*hs.admission.settings.Load())
	hook.New(hs.admission.hooksDir, hs.Log).WritePrograms(digest, enrol.AdmissionPoints()...)
	return fmt.Sprintf("sha256:%x", digest.Sum(nil))
}

func (hs *Host) loadAdmission(ctx context.Context) (err error) {
	if hs.admission.saved, _, err = metaAdmission.Get(ctx, hs.Storage.DB); err != nil {
		return err
	}
	if err := hs.SaveAdmission(ctx, false); err != nil {
		hs.Log.Warn("cannot store the digest of the rules of admission; retrying", "error", err)
	}
	return nil
}

// SaveAdmission stores the digest of this host, unless the store has another host's, and root has not confirmed that.
func (hs *Host) SaveAdmission(ctx context.Context, isConfirmed bool) error {
	if hs.Config.Store == "" { // Only PostgreSQL has several hosts.
		return nil
	}
	a := &hs.admission
	a.mu.Lock()
	defer a.mu.Unlock()

	host, _ := os.Hostname() // It is only shown.
	own := admissionRecord{Digest: hs.digestAdmission(), Mark: hs.access.FormatMark(""), Host: host}
	differs := a.saved.Digest != "" && a.saved.Digest != own.Digest
	isForeign := differs && a.saved.Mark != own.Mark
	if isForeign && !isConfirmed {
		a.foreign.Store(new(a.saved.Host))
		return nil
	}
	a.foreign.Store(nil)
	if own == a.saved {
		return nil
	}

	err := hs.Storage.DB.Update(store.Important(ctx), func(tx *store.Tx) error {
		if isForeign {
			confirmed := &auditpb.Record{Actor: hs.Actor(), Action: "admission.confirmed", Subject: host}
			if _, err := tx.Audit(confirmed); err != nil {
				return err
			}
		}
		return metaAdmission.Set(ctx, tx, own)
	})
	if err == nil {
		a.saved = own
	}
	return err
}

// CheckAdmission returns an error while this host must enrol nobody.
func (hs *Host) CheckAdmission() error {
	if hs.admission.foreign.Load() == nil {
		return nil
	}
	return call.Errorf(call.Unavailable, "this host of the overlord enrols nobody until root has confirmed its "+
		"settings; see: dominion status")
}

func (hs *Host) listAdmissionNotices() []*apipb.Notice {
	other := hs.admission.foreign.Load()
	if other == nil {
		return nil
	}
	text := fmt.Sprintf("this host enrols nobody, because it differs from the last active host, %s, in %s; make them "+
		"equal and reload, or keep this host's with: dominion reload --confirm-admission", *other, admissionParts)
	return []*apipb.Notice{{Subject: "standby", Level: apipb.NoticeFailure, Text: text}}
}

// hostFiles has the digests of a host's files that decide who may do what. An empty one is missing or not known.
type hostFiles struct {
	Policy    string `json:"policy,omitempty"`
	Admission string `json:"admission,omitempty"`
}

// describeDifferences says what a failover to the host at address would change.
func (theirs hostFiles) describeDifferences(address string, inForce hostFiles) (texts []string) {
	if theirs.Policy != "" && theirs.Policy != inForce.Policy {
		texts = append(texts, address+" has a policy file that differs from the policy in force, so after a failover "+
			"a request must be allowed by both; copy the file to that host")
	}
	if theirs.Admission != "" && theirs.Admission != inForce.Admission {
		texts = append(texts, address+" differs from this host in "+admissionParts+", so it would enrol nobody after "+
			"a failover; make them equal, and restart the overlord there")
	}
	return texts
}
