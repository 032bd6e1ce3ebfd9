package identity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"dominion/call"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/events"
	"dominion/internal/sys/statefile"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/module"
)

// ErrRestart stops the daemon, which minion.Run then starts again.
var ErrRestart = errors.New("the agent is restarting with a new name or root key")

// renamed is the name that an order has given this machine. One write of it decides the rename.
type renamed struct {
	Name string `json:"name"`
	// The others are set until the next start has put them in their places.
	Overlord string `json:"overlord,omitempty"`
	Key      []byte `json:"key,omitempty"`
	Chain    []byte `json:"chain,omitempty"`
	OldLog   string `json:"old_log,omitempty"` // The log gets this name, because its orders were for the former one.
}

// readStateFile decodes a file that most machines lack, before the state directory is open.
func readStateFile[T any](state string, file statefile.File[T], into *T) (err error) {
	if *into, err = file.Read(statefile.Path(state)); err != nil {
		return fmt.Errorf("read %s: %w", filepath.Join(state, file.Name), err)
	}
	return nil
}

// applyRename lets an ordered name win over the configured one, which may come from the host name or a template.
func (s *Settings) applyRename() {
	s.renamedDamage = readStateFile(s.State, fileRenamed, &s.renamed)
	if s.renamedDamage != nil {
		s.recoverName()
	}
	s.Name = cmp.Or(s.renamed.Name, s.Name)
}

// installRename puts a new name's key and certificate in their places. Each step can be repeated.
func (s *Store) installRename() error {
	r := s.cfg.renamed
	if r.Name != "" && s.cfg.ConfiguredName != "" && s.cfg.ConfiguredName != r.Name {
		s.log.Info("an order has renamed this machine, so the configured name is not used", "name", r.Name)
	}
	if r.Key == nil {
		return nil
	}
	if err := s.dir.Root().Rename(agent.DirLog.Name, r.OldLog); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.dir.Root().RemoveAll(DirCerts.Name); err != nil { // All of them are for the former key.
		return err
	}
	err := cmp.Or(s.dir.Root().RemoveAll(events.File.Name), s.dir.Root().RemoveAll(dirKeys.Name),
		agent.FileKey.Write(s.dir, r.Key), DirCerts.In(r.Overlord+".crt").Write(s.dir, r.Chain))
	if err != nil {
		return err
	}
	return fileRenamed.Write(s.dir, renamed{Name: r.Name})
}

type renameIn struct {
	Name string `json:"name" doc:"the new name" required:"true" max:"253"`
}

// renameOut is the output of agent.rename.
type renameOut struct {
	Changed bool   `json:"changed" doc:"whether the name was changed"`
	Name    string `json:"name" doc:"the name under which the agent connects from now on"`
}

func (k *Keeper) rename(ctx context.Context, env *module.Env, in renameIn) (none renameOut, _ error) {
	if k == nil {
		return none, agent.ErrNoDaemon
	}
	overlord, err := k.agent.FindSender(env.Job)
	if err != nil {
		return none, err
	}
	inUse := k.listOverlordsInUse()
	name, err := input.Name(in.Name)
	switch {
	case err != nil:
		return none, call.Errorf(call.Invalid, "%v", err)
	case name == k.cfg.Name:
		return renameOut{Name: name}, nil
	case k.agent.IsEmbedded():
		return none, errors.New("a sub-overlord cannot be renamed: its machines and its audit log are bound to its name")
	case len(inUse) != 1:
		return none, errors.New("this machine has several overlords; on it, run: dominion setup minion --new-identity")
	case !k.agent.MayTakeName(env.Job, name):
		return none, call.Errorf(call.Denied, "this machine's policy does not let operator/%s call %s on %s",
			env.Operator, session.OrderRename, name)
	case k.cfg.IsOnTrial:
		return none, upgrade.ErrBusy
	}
	if err := k.cfg.CheckStart(); err != nil {
		return none, fmt.Errorf("the agent would fail to restart: %w", err)
	}
	if others := k.agent.StopIfIdle(env.Job, upgrade.Patience{}, true); len(others) > 0 {
		return none, fmt.Errorf("job %s of %s is still running on this machine; wait for it to finish, or cancel it",
			others[0].ID, others[0].Operator)
	}
	if err := k.obtainName(ctx, overlord, inUse[0], name, env.Job); err != nil {
		var kept renamed
		if _ = readStateFile(k.cfg.State, fileRenamed, &kept); kept.Name != name { // A write can fail after its effect.
			// If this is lost, the overlord notices with the next session or attempt.
			_ = k.agent.Ask(ctx, overlord, session.MethodRename, session.RenameArgs{Abandon: true}, new(struct{}))
		}
		k.agent.Reopen()
		return none, err
	}
	k.agent.CancelOthers(env.Job) // They only read, and would delay the restart.
	k.cfg.Stop(ErrRestart)
	return renameOut{Changed: true, Name: name}, nil
}

// listOverlordsInUse is enrolledWith without the overlords that are revoked or no longer configured.
func (k *Keeper) listOverlordsInUse() []string {
	isConfigured := make(map[string]bool)
	for _, address := range k.Addresses() {
		if c := k.credentialAt(address); c != nil {
			isConfigured[c.overlord] = true
		}
	}
	return slices.DeleteFunc(k.enrolledWith(), func(overlord string) bool {
		mayConnect := isConfigured[overlord] || k.cfg.IsListening
		return !mayConnect || k.agent.IsRevoked(k.ownChain(overlord))
	})
}

// obtainName gets a certificate for a new key, so that the revocation of the former name does not reach this one.
// The certificate is stored under the name enrolledAt, which differs from overlord if the two share a store.
func (k *Keeper) obtainName(ctx context.Context, overlord, enrolledAt, name string, job call.JobID) error {
	const room = 256 << 10 // The restart writes a key, a certificate and a log.
	if err := cmp.Or(fileProbe.Write(k.dir, make([]byte, room)), k.dir.Remove(fileProbe.Name)); err != nil {
		return fmt.Errorf("not enough space on the agent's disk for the rename: %w", err)
	}
	id := pki.Identity{Role: pki.Minion, Name: name}
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	csr, err := pki.NewRequest(id, key)
	if err != nil {
		return err
	}
	var granted session.RenewResult
	err = k.agent.Ask(ctx, overlord, session.MethodRename, session.RenameArgs{Job: job.String(), CSR: csr}, &granted)
	if err != nil {
		return call.Errorf(call.Failed, "%s", call.DetailOf(err))
	}
	v, err := k.trust.VerifyRaw(granted.Chain, k.cfg.Now())
	if err != nil {
		return fmt.Errorf("verify the new certificate: %w", err)
	}
	if v.Identity != id || !key.PublicKey.Equal(v.Leaf.PublicKey) {
		return fmt.Errorf("the new certificate does not match the name %s and its key", name)
	}
	r := renamed{
		Name: name, Overlord: enrolledAt, Chain: pki.MarshalCerts(v.Leaf, v.Issuer, v.Root),
		OldLog: dirsOldLog.For(job.String()).Name,
	}
	if r.Key, err = pki.MarshalKey(key); err == nil {
		err = fileRenamed.Write(k.dir, r)
	}
	return err
}
