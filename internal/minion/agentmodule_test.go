package minion

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"fmt"
	"io"
	"strings"
	"testing"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/minion/agent"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/wire/stream"
	"dominion/module"
)

func TestMethodsWithoutTheirPartsSaySo(t *testing.T) {
	t.Parallel()
	m, _ := Must[*module.Table](t)(module.NewTable(Modules(nil, nil))).Lookup(stream.MethodTerminal)
	_, err := m.Run(t.Context(), new(module.Env), []byte(`{"argv":["true"]}`))
	WantError(t, err, "cannot be called directly")
	_, err = new(agentModule).log(t.Context(), nil, logIn{})
	WantErrorCode(t, err, call.Unavailable)
}

type brokenKey struct{ crypto.Signer }

func (brokenKey) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) { return nil, ErrFault }

func TestOwnLogComesInSignedPagesOfBoundedSize(t *testing.T) {
	t.Parallel()
	own := Must[*audit.FileLog](t)(audit.OpenFileLog(t.TempDir(), audit.FileLogOptions{}))
	for range 9 {
		Must[int64](t)(own.Append(&auditpb.MinionRecord{Detail: strings.Repeat("x", 60<<10)}))
	}
	m, all := &agentModule{own: own, key: NewFleet(t).Alice.Key}, logIn{Limit: 1000}
	if page := Must[LogOut](t)(m.log(t.Context(), nil, all)); len(page.Records) != 8 {
		t.Errorf("%d records of 60 KiB are in one page", len(page.Records))
	}
	_, err := (&agentModule{own: own, key: brokenKey{}}).log(t.Context(), nil, all)
	WantError(t, err, ErrFault.Error())
	WantNil(t, own.Close())
	_, err = m.log(t.Context(), nil, all)
	WantError(t, err, "closed")
}

func TestOwnLog(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	own := Must[*audit.FileLog](t)(audit.OpenFileLog(t.TempDir(), audit.FileLogOptions{}))
	t.Cleanup(func() { own.Close() })
	key := f.Minion(t, "web1").PrivateKey.(*ecdsa.PrivateKey)
	a := Must[*agent.Agent](t)(agent.New(agent.Options{
		Name: "web1", Trust: f.Trust, Overlords: []string{"dc1"}, Version: "test", Own: own,
		Table: Must[*module.Table](t)(module.NewTable(Modules(own, key))),
	}))
	p := Attach(t, a, NewOverlord(t, f).Listen())
	c := f.Call(t, Draft{Method: "test.echo", Args: `{"text":"a"}`})
	WantCode(t, p.Do(c), call.OK)
	WantCode(t, p.Do(c), call.Repeated)
	WantCode(t, p.Do(&fleetpb.Call{Method: "test.ping"}), call.BadOrder)

	r := p.Do(f.Call(t, Draft{Method: "agent.log"}))
	WantCode(t, r, call.OK)
	records := checkLog(t, r.Output, &key.PublicKey)
	var codes []call.Code
	for _, m := range records {
		codes = append(codes, call.Code(m.Code))
	}
	if fmt.Sprint(codes) != fmt.Sprint([]call.Code{call.OK, call.Repeated, call.BadOrder}) {
		t.Fatalf("the log holds %v", codes)
	}
	first := records[0]
	o := Must[*call.Order](t)(call.ParseOrder(c.Order))
	if first.Operator != "alice" || first.Method != "test.echo" || first.Overlord != "dc1" || !bytes.Equal(first.Job, o.Job[:]) ||
		!bytes.Equal(first.ArgsDigest, o.ArgsDigest[:]) || len(first.OutputSha256) != 32 || first.TimeMs == 0 {
		t.Errorf("record = %v", first)
	}
	// What was asked before is in the log, too, and a page can begin anywhere.
	r = p.Do(f.Call(t, Draft{Method: "agent.log", Args: `{"from":2,"limit":1}`}))
	if records := checkLog(t, r.Output, nil); len(records) != 1 || call.Code(records[0].Code) != call.BadOrder {
		t.Errorf("page from 2 = %v", records)
	}
	WantCode(t, p.Do(f.Call(t, Draft{Method: "agent.version"})), call.OK)
}

// checkLog does what `audit verify --fleet` does with a page; with a key the
// page must reach the signed head.
func checkLog(t *testing.T, out []byte, key *ecdsa.PublicKey) []*auditpb.MinionRecord {
	t.Helper()
	lo := Must[LogOut](t)(ParseLogOut(out))
	page := Must[audit.Page](t)(lo.Page())
	tree := new(audit.Tree)
	if err := page.Check(tree); err != nil {
		t.Fatal(err)
	}
	if key != nil {
		head := Must[audit.MinionHead](t)(lo.SignedHead())
		c := Must[audit.Checkpoint](t)(head.Open(key))
		if c.Size != tree.Size() || c.Root != tree.Root() {
			t.Errorf("head %s; the page ends with %d records", c, tree.Size())
		}
	}
	var records []*auditpb.MinionRecord
	for _, leaf := range page.Leaves {
		records = append(records, Must[*auditpb.MinionRecord](t)(audit.DecodeMinion(leaf)))
	}
	return records
}

func TestLogOutRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "{", "[]", `{"records":["?"]}`, `{"before":"?"}`, `{"signature":"?"}`} {
		lo, err := ParseLogOut([]byte(text))
		if err == nil {
			_, err = lo.Page()
		}
		if err == nil {
			_, err = lo.SignedHead()
		}
		if call.CodeOf(err) != call.Invalid {
			t.Errorf("agent.log = %q is answered with %v; want invalid", text, err)
		}
	}
}
