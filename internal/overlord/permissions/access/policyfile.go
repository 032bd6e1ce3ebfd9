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

	"dominion/api/auditpb"
	"dominion/internal/minion"
	"dominion/internal/modules/textdiff"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/trust/policy"
)

const onlyRoot = "only root on the overlord's host may send orders or change settings"

// policyState relates the policy in force to the store and to this host's file.
type policyState struct {
	saving sync.Mutex // It is held while the store is written, so that mu is not.

	mu      sync.Mutex
	record  store.PolicyRecord
	stored  *policy.Policy // stored has the text of record. It is nil if there is none.
	file    *policy.Policy // file is the last one that could be read. It is nil if it was missing.
	choice  choice
	refused error // refused is the reason why the last reload could not read the file.

	isLoadedHere bool               // See situation.
	saved        store.PolicyRecord // The store has this record.
	isUnsaved    bool               // The store is behind.
	needsMark    bool               // The mark is behind.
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
		err = fmt.Errorf("policy %s: no such file; restore it, or remove the key policy from the configuration",
			configured)
	}
	return p, err
}

// FormatMark returns the content of a file that says: this state directory has had what the digest stands for. A copy
// of the directory, here or on another host, needs another content, and a snapshot has an older digest.
func (ac *Control) FormatMark(digest string) string {
	host, _ := os.ReadFile("/etc/machine-id") // A container may have none.
	var inode uint64
	if info, err := ac.Dir.Root().Stat("."); err == nil {
		inode = info.Sys().(*syscall.Stat_t).Ino
	}
	return fmt.Sprintf("%s %d %s\n", digest, inode, strings.TrimSpace(string(host)))
}

// formatPolicyMark returns a mark that holds until the next version or takeover. A record of an earlier format counts
// neither.
func (ac *Control) formatPolicyMark(r store.PolicyRecord) string {
	if r.Version == 0 && r.Takeovers == 0 {
		return ac.FormatMark(r.Digest)
	}
	return ac.FormatMark(fmt.Sprintf("%s@%d+%d", r.Digest, r.Since.UnixNano(), r.Takeovers))
}

// OpenPolicy puts the policy in force at the start.
func (ac *Control) OpenPolicy(ctx context.Context) error {
	file, err := ac.readPolicy()
	if err != nil {
		return err
	}
	last, err := store.ReadPolicy(ctx, ac.Storage.DB)
	if err != nil {
		return fmt.Errorf("read the stored policy: %w", err)
	}
	mark, _ := ac.Dir.ReadFile(statedir.PolicyMark) // A mark that cannot be read proves nothing.

	s := &ac.policyState
	s.mu.Lock()
	s.record = last.PolicyRecord
	s.saved = last.PolicyRecord
	s.isLoadedHere = string(mark) == ac.formatPolicyMark(last.PolicyRecord)
	if !s.isLoadedHere && last.Digest != "" { // From now on, the file of the host before this one may go stale.
		s.record.Takeovers++
		s.isUnsaved = true
	}
	if p, _ := policy.Parse(last.Text); p.Digest() == last.Digest { // A text that does not parse counts as missing.
		s.stored = p
	}
	problem := ac.applyFileLocked(file, atStart)
	s.mu.Unlock()

	if problem != nil {
		ac.Log.Warn("the policy file is not the policy in force", "error", problem)
	}
	if err := ac.OwnPolicy().Misread(); err != nil {
		ac.Log.Warn("a line of the policy grants nothing", "error", err)
	}
	if err := ac.SavePolicy(ctx); err != nil {
		ac.Log.Warn("cannot store the policy; retrying", "error", err)
	}
	return nil
}

// LoadPolicy reloads the policy file. It fails unless the file then is the policy. SavePolicy must follow.
func (ac *Control) LoadPolicy() error { return ac.loadPolicy(atReload) }

// ReplacePolicy is LoadPolicy, and also takes a file that may be older than the stored policy.
func (ac *Control) ReplacePolicy() error { return ac.loadPolicy(atReplace) }

func (ac *Control) loadPolicy(t trigger) error {
	file, err := ac.readPolicy()
	s := &ac.policyState
	s.mu.Lock()
	defer s.mu.Unlock()
	if err = cmp.Or(err, file.Misread()); err != nil {
		return ac.refuseFileLocked(err)
	}

	err = ac.applyFileLocked(file, t)
	if s.choice == useBoth {
		diff, _ := textdiff.Unified(statedir.Policy, s.stored.Text(), file.Text())
		_, changes, _ := strings.Cut(diff, "\n@@")
		return fmt.Errorf("%w\n--- the stored policy\n+++ %s\n@@%s", err, ac.policyPath(), strings.TrimRight(changes, "\n"))
	}
	return err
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

	s := &ac.policyState
	s.mu.Lock()
	defer s.mu.Unlock()
	s.file = nil
	s.refused = nil
	ac.enforceLocked(useFile)
	return nil
}

// NoteLostPolicy takes the digest of the last policy that machines have witnessed, and whose record a restore has
// lost. Unless the store or this host's file has that policy, only root may act until a reload.
func (ac *Control) NoteLostPolicy(ctx context.Context, digest string) error {
	s := &ac.policyState
	s.mu.Lock()
	switch {
	case !s.hasLocked(digest):
		s.record.IsOutdated = true
		s.isUnsaved = true
		ac.enforceLocked(useNone)
	case digest == s.file.Digest():
		ac.enforceLocked(useFile)
	}
	s.mu.Unlock()
	return ac.SavePolicy(ctx)
}

// StoredPolicy returns the policy in the store, or nil.
func (ac *Control) StoredPolicy() *policy.Policy {
	s := &ac.policyState
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stored
}

// TakeBackPolicy stores a policy that a restore or a rebuild has lost, and of which another overlord has a copy. This
// host's file then counts as one that may be stale.
func (ac *Control) TakeBackPolicy(ctx context.Context, p *policy.Policy, from string) error {
	s := &ac.policyState
	s.mu.Lock()
	if p.Digest() != s.record.Digest || s.stored == nil {
		s.record = store.PolicyRecord{Digest: p.Digest(), Since: time.Now(), Version: s.record.Version + 1, Host: from}
		s.stored = p
		s.isLoadedHere = false
		s.isUnsaved = true
		_ = ac.applyFileLocked(s.file, atStart) // The status says if the file differs.
	}
	s.mu.Unlock()
	return ac.SavePolicy(ctx)
}

// HasPolicy reports whether the store or this host's file has the policy with a digest.
func (ac *Control) HasPolicy(digest string) bool {
	s := &ac.policyState
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasLocked(digest)
}

func (s *policyState) hasLocked(digest string) bool {
	return digest != "" && (digest == s.stored.Digest() || digest == s.file.Digest())
}

// refuseFileLocked notes why the file cannot be read, and returns that. The old policy stays. If there is none, all
// operators but root are denied, because the administrator believes that they are limited.
func (ac *Control) refuseFileLocked(why error) error {
	then := "the policy was refused, and the old one stays in use"
	if ac.OwnPolicy().Digest() == "" {
		then = "no policy is in force, so " + onlyRoot
		ac.denyAll()
	}
	ac.policyState.refused = fmt.Errorf("%s: %w", then, why)
	return ac.policyState.refused
}

func (ac *Control) denyAll() {
	ac.policy.Store(policy.DenyAll(onlyRoot + " until its policy is fixed; see: dominion status"))
}

// applyFileLocked puts in force what choosePolicy says. It returns an error unless that is the file.
func (ac *Control) applyFileLocked(file *policy.Policy, t trigger) error {
	s := &ac.policyState
	s.file = file
	s.refused = nil
	ac.enforceLocked(choosePolicy(situation{
		trigger: t, file: file.Digest(), stored: s.record.Digest,
		hasText: s.stored != nil, isOutdated: s.record.IsOutdated, isLoadedHere: s.isLoadedHere,
	}))
	if s.choice == useFile {
		return nil
	}
	return errors.New(ac.describeChoiceLocked())
}

func (ac *Control) enforceLocked(c choice) {
	s := &ac.policyState
	s.choice = c
	if c == useFile {
		s.takeFileLocked()
	}

	switch {
	case c == useNone:
		ac.denyAll()
	case c == useBoth:
		const why = "the policy file of this host differs from the stored policy, and both must allow a request; " +
			"see: dominion status"
		ac.policy.Store(ac.BindPolicy(s.stored).And(ac.BindPolicy(s.file), why))
	case s.stored != nil:
		ac.policy.Store(ac.BindPolicy(s.stored))
	default:
		ac.policy.Store(nil)
	}
}

// takeFileLocked makes the file the stored policy, in memory.
func (s *policyState) takeFileLocked() {
	isChange := s.file.Digest() != s.record.Digest || s.record.IsOutdated
	if isChange {
		host, _ := os.Hostname() // It is only shown.
		s.record = store.PolicyRecord{
			Digest: s.file.Digest(), Since: time.Now(), Version: s.record.Version + 1, Host: host,
		}
	}

	lacksText := s.file != nil && s.stored == nil
	s.isUnsaved = s.isUnsaved || isChange || lacksText
	if hasHadPolicy := !s.record.Since.IsZero(); hasHadPolicy {
		s.needsMark = s.needsMark || isChange || !s.isLoadedHere
	}
	s.stored = s.file
	s.isLoadedHere = true
}

// SavePolicy writes the policy to the store, and then the mark, unless they have it. A full disk must not keep a
// policy from taking effect, so this is a step of its own, which the caller repeats.
func (ac *Control) SavePolicy(ctx context.Context) error {
	s := &ac.policyState
	s.saving.Lock()
	defer s.saving.Unlock()

	s.mu.Lock()
	next := store.Policy{PolicyRecord: s.record, Text: s.stored.Text()}
	isChange := s.record.Version != s.saved.Version
	isUnsaved, needsMark := s.isUnsaved, s.needsMark
	s.mu.Unlock()

	if isUnsaved {
		if err := ac.storePolicy(ctx, next, isChange); err != nil {
			return err
		}
	}
	if needsMark { // Without the mark, a restart only mistrusts an edit that was not reloaded.
		needsMark = ac.Dir.WriteFile(statedir.PolicyMark, []byte(ac.formatPolicyMark(next.PolicyRecord))) != nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved = next.PolicyRecord
	if s.record == s.saved {
		s.isUnsaved = s.isUnsaved && !isUnsaved
		s.needsMark = needsMark
	}
	return nil
}

func (ac *Control) storePolicy(ctx context.Context, p store.Policy, isChange bool) error {
	change := &auditpb.Record{
		Actor: ac.Actor(), Action: storage.ActionPolicyChanged, Subject: ac.Config.Name, Detail: p.Digest,
	}
	if p.Digest == "" {
		change.Action = storage.ActionPolicyRemoved
		change.Detail = "every operator may do everything"
	}

	isFirstStart := p.Digest != "" && ac.Storage.LogSize() == 0
	return ac.Storage.DB.Update(store.Important(ctx), func(tx *store.Tx) error {
		if isChange && !isFirstStart {
			if _, err := tx.Audit(change); err != nil {
				return err
			}
		}
		return store.WritePolicy(ctx, tx, p)
	})
}
