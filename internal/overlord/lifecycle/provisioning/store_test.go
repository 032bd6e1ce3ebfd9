package provisioning

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/provision"
	"dominion/internal/sys/wallclock"
	"dominion/internal/trust/pki"
)

func TestRestoredStoreServesOperatorsButNoNodes(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	coretest.RollBack(t, s.Core)
	s.must(s.request("Nodes", "n1"))
	_, _, err := s.prov.service.Nodes(t.Context())
	s.wantError("a read for a node", err, call.Unavailable, "restored from a backup")
	err = s.update(func(tx provTx) error { return tx.DeleteNode("n1") })
	s.wantError("a write for a node", err, call.Unavailable, "restored from a backup")
}

func TestOperatorWhoIsRevokedDuringARequestChangesNoNode(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.become("node.delete", "node.power")
	s.by.Cert, s.by.Root = s.Keys.Operator.Load(), s.Keys.RootCert
	digest := strings.TrimPrefix(pki.FingerprintOf(s.by.Cert), "sha256:")
	coretest.PutCert(t, s.Core, "operator/ann", digest, -time.Hour, time.Minute, "lost")
	for _, p := range []string{"DeleteNodes", "Power"} {
		s.wantError(p, s.request(p, "n1"), call.Revoked, "operator/ann")
	}
}

func TestStoppedNodeHasAnEvent(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for _, open := range []bool{true, false} {
		s.must(s.update(func(tx provTx) error { return tx.Alarm("n1", open, "three boots failed") }))
	}
	s.wantEvents("stopped and started", "critical n1 boot-failed, ok n1 boot-failed")
}

func TestHeldNodesAreCountedAndGoStaleOnlyByATrustedClock(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	source, old := netip.MustParseAddr("192.0.2.7"), time.Now().Add(-time.Hour)
	s.must(s.update(func(tx provTx) error {
		return tx.PutNode(provision.Node{Name: "n2", HWAddr: mac2, Source: source, Created: old, Contact: old})
	}))
	var all, ofSource int
	s.faults.Sweep(t, "provStore.Update", func() error {
		return s.update(func(tx provTx) (err error) {
			all, ofSource, err = tx.Held(source)
			return err
		})
	})
	if all != 1 || ofSource != 1 {
		t.Errorf("%d nodes are held, %d of them from the address; want one", all, ofSource)
	}
	for doubt, want := range map[time.Duration][]string{0: {"n2"}, time.Hour: nil} {
		s.Clock = wallclock.New(wallclock.Of(time.Now), wallclock.Mark{Left: doubt})
		var stale []string
		s.must(s.update(func(tx provTx) (err error) {
			stale, err = tx.Stale(time.Now())
			return err
		}))
		if !slices.Equal(stale, want) {
			t.Errorf("with a doubt of %s, stale are %q; want %q", doubt, stale, want)
		}
	}
}

func TestOnlyProvisionedNodesGetShortCertificates(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for _, c := range []struct {
		machine string
		enabled bool
		want    time.Duration
	}{{"n1", true, pki.ShortLife}, {"db1", true, 0}, {"n1", false, 0}} {
		s.Config.Provision.Enabled = c.enabled
		var got time.Duration
		s.must(s.Storage.UpdateCerts(t.Context(), func(tx storage.EnrolTx) (err error) {
			got, err = s.CertLife(tx, c.machine)
			return err
		}))
		if got != c.want {
			t.Errorf("CertLife(%s) with provisioning %t = %s; want %s", c.machine, c.enabled, got, c.want)
		}
	}
}

func TestScrapeLeavesOutNodesThatCannotBeCounted(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for _, want := range []bool{true, false} {
		families, err := s.Metrics.Gather()
		s.must(err)
		counted := false
		for _, f := range families {
			counted = counted || f.GetName() == "dominion_nodes"
		}
		if counted != want {
			t.Errorf("the nodes are counted: %t; want %t", counted, want)
		}
		s.faults.FailAll("provisioning.collector.Collect")
	}
}
