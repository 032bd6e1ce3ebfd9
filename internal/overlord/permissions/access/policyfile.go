package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/trust/policy"
)

// A store remembers its policy, so that a host without the file does not make everybody root. A mark in the state
// directory remembers that this very directory had that policy. Only then does a missing file mean that root has
// removed it.
const filePolicy = "had-policy"

// metaPolicy holds the record of the policy that was last in force.
var metaPolicy = meta.NewKey[policyRecord]("policy", meta.JSON, meta.Fail)

const onlyRoot = "only root on the overlord's host may send orders or change settings"

// policyRecord is what the store remembers of the policy.
type policyRecord struct {
	Digest        string    `json:"digest"` // It is empty if the overlord runs without a policy.
	Since         time.Time `json:"since"`  // It is zero if the store has never had a policy.
	LimitsReading bool      `json:"limits_reading,omitempty"`
}

// policyState relates the policy in force to its file.
type policyState struct {
	saving sync.Mutex // It is held while the record is written, so that mu is not.

	mu      sync.Mutex
	record  policyRecord
	saved   policyRecord // The store has this record.
	unsaved bool         // The store or the mark is behind record.
	refused error        // This is the reason why the file is not in force.
	foreign bool         // The store's last policy was not this host's, and root has not reloaded since.
}

func (ac *Control) policyPath() string { return FindPolicy(ac.Config.Policy, ac.Dir.Path()) }

func (ac *Control) readPolicy() (*policy.Policy, error) {
	return ReadPolicy(ac.Config.Policy, ac.Dir.Path())
}

// FindPolicy returns the configured path, or else that of the default file in the state directory.
func FindPolicy(configured, state string) string {
	return cmp.Or(configured, filepath.Join(state, statedir.Policy))
}

// ReadPolicy reads the file of FindPolicy. It returns nil if that is the default file, and does not exist.
func ReadPolicy(configured, state string) (*policy.Policy, error) {
	p, err := minion.LoadPolicy(FindPolicy(configured, state))
	if p == nil && err == nil && configured != "" {
		err = fmt.Errorf("policy %s: no such file; to run without a policy, remove the key policy from the "+
			"configuration",
			configured)
	}
	return p, err
}

// markOf returns the content of the mark. A copy of the state directory, here or on another host, needs another.
func (ac *Control) markOf(digest string) string {
	host, _ := os.ReadFile("/etc/machine-id") // A container may have none.
	var inode uint64
	if info, err := ac.Dir.Root().Stat("."); err == nil {
		inode = info.Sys().(*syscall.Stat_t).Ino
	}
	return fmt.Sprintf("%s %d %s\n", digest, inode, strings.TrimSpace(string(host)))
}

// OpenPolicy puts the policy in force at the start. If the store has had a policy that this host lacks, all
// operators but root on this host are denied.
func (ac *Control) OpenPolicy(ctx context.Context) error {
	p, err := ac.readPolicy()
	if err != nil {
		return err
	}
	last, _, err := metaPolicy.Get(ctx, ac.Storage.DB)
	if err != nil {
		return fmt.Errorf("read the store's record of the policy: %w", err)
	}
	mark, _ := ac.Dir.ReadFile(filePolicy) // A mark that cannot be read proves nothing.
	elsewhere := last.Digest != "" && string(mark) != ac.markOf(last.Digest)
	s := &ac.policyState
	s.mu.Lock()
	s.record, s.saved = last, last
	if p == nil && elsewhere {
		ac.Log.Error("no policy in force", "error", ac.refusePolicy(ac.errMissing()))
	} else {
		ac.usePolicy(p)
		s.foreign = elsewhere && p.Digest() != last.Digest
	}
	s.mu.Unlock()
	if p == nil && last.Digest != "" && !elsewhere {
		ac.Log.Warn("the policy was removed, so every operator may do everything", "path", ac.policyPath())
	}
	if err := ac.SavePolicy(ctx); err != nil {
		ac.Log.Warn("cannot record the policy in the store; retrying", "error", err)
	}
	return nil
}

func (ac *Control) errMissing() error {
	return fmt.Errorf("this fleet had a policy before, but %s is missing; to allow everything, run: dominion reload "+
		"--without-policy", ac.policyPath())
}

// LoadPolicy reloads the policy file. After an error the old policy stays in force. If there is no old one, all
// operators but root on this host are denied, because the administrator believes that they are limited.
func (ac *Control) LoadPolicy() error {
	p, err := ac.readPolicy()
	s := &ac.policyState
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && p == nil && s.record.Digest != "" {
		err = ac.errMissing()
	}
	if err != nil {
		return ac.refusePolicy(err)
	}
	ac.usePolicy(p)
	return nil
}

// DropPolicy lets every operator do everything, if there is no policy file.
func (ac *Control) DropPolicy() error {
	if ac.Config.Policy != "" {
		return errors.New("the configuration names a policy file; remove the key policy from the configuration, and " +
			"restart the overlord")
	}
	if p, err := ac.readPolicy(); p != nil || err != nil {
		return fmt.Errorf("to run without a policy, remove %s first", ac.policyPath())
	}
	ac.policyState.mu.Lock()
	defer ac.policyState.mu.Unlock()
	ac.usePolicy(nil)
	return nil
}

// refusePolicy notes why the file is not in force, and returns that. The caller holds policyState.mu.
func (ac *Control) refusePolicy(why error) error {
	then := "the policy was refused, and the old one stays in use"
	if ac.Policy().Digest() == "" {
		then = "no policy is in force, so " + onlyRoot
		ac.policy.Store(policy.DenyAll(onlyRoot+" until its policy is fixed; see: dominion status",
			ac.policyState.record.LimitsReading))
	}
	ac.policyState.refused = fmt.Errorf("%s: %w", then, why)
	return ac.policyState.refused
}

// usePolicy puts p in force. The caller holds policyState.mu.
func (ac *Control) usePolicy(p *policy.Policy) {
	s := &ac.policyState
	if p.Digest() != s.record.Digest {
		s.record = policyRecord{Digest: p.Digest(), Since: time.Now(), LimitsReading: p.LimitsReading()}
	}
	s.refused, s.foreign, s.unsaved = nil, false, !s.record.Since.IsZero()
	if p != nil {
		p = ac.BindPolicy(p)
	}
	ac.policy.Store(p)
}

// SavePolicy notes the policy in force in the store and in the mark, unless they have it. A full disk must not keep
// a policy from taking effect, so this is a step of its own, which the caller repeats.
func (ac *Control) SavePolicy(ctx context.Context) error {
	s := &ac.policyState
	s.saving.Lock()
	defer s.saving.Unlock()
	s.mu.Lock()
	record, saved, unsaved := s.record, s.saved, s.unsaved
	s.mu.Unlock()
	if !unsaved {
		return nil
	}
	if record != saved {
		if err := ac.storePolicy(ctx, record); err != nil {
			return err
		}
	}
	err := ac.Dir.WriteFile(filePolicy, []byte(ac.markOf(record.Digest)))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved, s.unsaved = record, err != nil || s.record != record
	return err
}

func (ac *Control) storePolicy(ctx context.Context, record policyRecord) error {
	change := &auditpb.Record{Actor: ac.Actor(), Action: "policy.changed", Subject: ac.Config.Name, Detail: record.Digest}
	if record.Digest == "" {
		change.Action, change.Detail = "policy.removed", "every operator may do everything"
	}

	isFirstStart := record.Digest != "" && ac.Storage.LogSize() == 0
	return ac.Storage.DB.Update(store.Important(ctx), func(tx *store.Tx) error {
		if !isFirstStart {
			if _, err := tx.Audit(change); err != nil {
				return err
			}
		}
		return metaPolicy.Set(ctx, tx, record)
	})
}

// PolicyNotices names the policy in force, and says if the file is not that policy.
func (ac *Control) PolicyNotices() (out []*apipb.Notice) {
	s := &ac.policyState
	s.mu.Lock()
	p, since, refused, foreign := ac.Policy(), s.record.Since, s.refused, s.foreign
	s.mu.Unlock()
	path := ac.policyPath()
	add := func(level, format string, args ...any) {
		out = append(out, &apipb.Notice{Subject: "policy", Level: level, Text: fmt.Sprintf(format, args...)})
	}
	switch {
	case p.Digest() != "" && p.Lines() == 1:
		add(apipb.NoticeInfo, "%s, 1 line, in force since %s", path, stamp(since))
	case p.Digest() != "":
		add(apipb.NoticeInfo, "%s, %d lines, in force since %s", path, p.Lines(), stamp(since))
	case ac.checkLimitsAbove() != nil:
	case p == nil && since.IsZero():
		add(apipb.NoticeAdvice, "none, so every operator may do everything; to limit them, create %s", path)
	case p == nil:
		add(apipb.NoticeAdvice, "removed on %s, so every operator may do everything; to limit them, create %s",
			stamp(since), path)
	}
	for _, text := range p.UnknownGroups() {
		add(apipb.NoticeWarning, "%s", text)
	}
	if idle := p.DescribeIdleLines(); idle != "" {
		add(apipb.NoticeWarning, "%s", idle)
	}
	switch digest, err := policy.DigestOf(path); {
	case refused != nil:
		add(apipb.NoticeFailure, "%v; after you fix the file, run: dominion reload", refused)
	case err != nil:
		add(apipb.NoticeWarning, "the next start would fail: %v", err)
	case digest == "" && p != nil:
		add(apipb.NoticeWarning, "%s is missing, and a restart would allow everything; restore the file", path)
	case digest != p.Digest():
		add(apipb.NoticeWarning, "%s has changed and is not in force; run: dominion reload", path)
	case foreign:
		add(apipb.NoticeWarning, "%s differs from the policy that was in force on another host, or before a "+
			"restore; check it, then run: dominion reload", path)
	}
	return out
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
