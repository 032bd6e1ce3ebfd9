package storage_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
)

func (s *site) signNote(logID string, key ed25519.PrivateKey, size int64) []byte {
	s.t.Helper()
	signer, err := audit.NewSigner(logID, s.cfg.Name, key)
	must(s.t, err)
	note, err := signer.Sign(audit.Checkpoint{LogID: logID, Size: size, Root: audit.Hash{1}})
	must(s.t, err)
	return note
}

// lostNote returns a checkpoint of the first epoch that this overlord has signed, and that its log lacks.
func (s *site) lostNote(size int64) []byte { return s.signNote(s.LogID(), s.keys.LogKey, size) }

func (s *site) show(machine string, notes ...[]byte) *fleetpb.LogHead {
	s.t.Helper()
	head, err := s.Head(s.t.Context(), machine, notes)
	must(s.t, err)
	return head
}

func TestOnlyOurOwnSignatureShownByAMachineProvesARestore(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addRecord()
	_, genuine := s.DB.Checkpoint()
	s.addRecord()
	s.show("m1", genuine)
	s.show("m1", s.signNote(s.LogID(), ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), 9))
	s.show("m1", s.signNote("another", s.keys.LogKey, 9), []byte("damaged"))
	s.show("", s.lostNote(9))
	if s.Held() || s.AuditProblem() != "" {
		t.Fatalf("held: %v, problem %q; want neither", s.Held(), s.AuditProblem())
	}

	// The lost log may be shorter or as long, once the restored one has grown.
	for i, size := range []int64{1, 2, 9} {
		s.show(fmt.Sprint("m0", i+1), s.lostNote(size))
	}
	if !s.Held() || !strings.Contains(s.AuditProblem(), "was seen by m[01-03];") {
		t.Errorf("held: %v, problem %q; want a hold that names m[01-03]", s.Held(), s.AuditProblem())
	}
}

func TestRecoveryGivesUpTheLongestLostLog(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t), t.Context()
	for i := range int64(70) {
		s.show(fmt.Sprint("m", 79-i), s.lostNote(179-i))
	}
	if !strings.Contains(s.AuditProblem(), "was seen by m[16-79];") {
		t.Errorf("problem %q; want the 64 machines that remember most", s.AuditProblem())
	}
	for _, confirm := range []bool{false, true} {
		s.sweep(func() error {
			out, err := s.Recover(ctx, operator("root"), confirm, nil)
			if err == nil && (out.Epoch != 1 || out.AbandonedSize != 179 || out.Done != confirm) {
				t.Errorf("Recover with confirm %v = %v", confirm, out)
			}
			return err
		})
		if c, _ := s.DB.Checkpoint(); (c.Epoch == 1) != confirm || (s.AuditProblem() == "") != confirm {
			t.Errorf("with confirm %v: epoch %d, problem %q", confirm, c.Epoch, s.AuditProblem())
		}
	}
}

func TestRecoveryUsesTheStatementFromTheHostOfTheRootKey(t *testing.T) {
	t.Parallel()
	s, away := newSite(t), errors.New("the root is away")
	s.show("m1", s.lostNote(9))
	_, err := s.Recover(t.Context(), operator("root"), true, refuseWith(away))
	if !errors.Is(err, away) || s.AuditProblem() == "" {
		t.Errorf("Recover = %v, and problem %q; want no recovery without the root", err, s.AuditProblem())
	}
	var sent []byte
	explain := func(_ context.Context, r *fleetpb.Recovery) (_ []byte, err error) {
		sent, err = pki.SignRecovery(s.keys.Root, r)
		return sent, err
	}
	_, err = s.Recover(t.Context(), operator("root"), true, explain)
	if must(t, err); !bytes.Equal(s.show("m1", s.lostNote(9)).Recovery, sent) {
		t.Error("the machine is shown another statement than the one that was sent")
	}
}

func refuseWith(err error) storage.Explainer {
	return func(context.Context, *fleetpb.Recovery) ([]byte, error) { return nil, err }
}

func TestRecoveryIsAmendedForThoseWhoRememberMore(t *testing.T) {
	t.Parallel()
	s, ctx, root := newSite(t), t.Context(), operator("root")
	s.show("m1", s.lostNote(9))
	_, err := s.Recover(ctx, root, true, nil)
	must(t, err)
	s.show("m1", s.lostNote(9))
	s.show("", s.lostNote(11))
	s.sweep(func() error {
		_, err := s.Head(ctx, "m2", [][]byte{s.lostNote(12)})
		return err
	})
	amended, err := s.AmendRecoveries(ctx, root, refuseWith(errors.New("the root is away")))
	wantError(t, err, "that m2 has seen: the root is away")
	if late := s.LateWitnesses(); amended || !slices.Equal(late, []string{"an operator", "m2"}) {
		t.Errorf("amended: %v, late witnesses %q", amended, late)
	}

	before := s.Revision()
	s.sweep(func() (err error) {
		amended, err = s.AmendRecoveries(ctx, root, nil)
		return err
	})
	if s.Revision() <= before {
		t.Error("the revision has not grown, so a machine that is being shown the log would miss the amendment")
	}
	r, err := pki.OpenRecovery(s.keys.RootCert, s.show("m2", s.lostNote(12)).Recovery)
	if must(t, err); !amended || r.AbandonedSize != 12 || len(s.LateWitnesses()) > 0 {
		t.Errorf("amended: %v, statement %v, late witnesses %q", amended, r, s.LateWitnesses())
	}

	s.update(func(tx storage.EnrolTx) error { return tx.Tx.AmendRecovery(ctx, "test", r, []byte("damaged")) })
	_, err = s.Head(ctx, "m2", [][]byte{s.lostNote(12)})
	wantError(t, err, "read the recovery statement of epoch 1")
}
