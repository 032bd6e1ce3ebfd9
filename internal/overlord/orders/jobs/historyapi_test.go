package jobs

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/blob"
	"dominion/call"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/pki"
	"dominion/internal/work/callargs"
)

// upload puts a script into the cache, and returns the order that runs it on m1.
func (g *rig) upload(script string) order {
	g.t.Helper()
	var id blob.UploadID
	digest := blob.Digest(sha256.Sum256([]byte(script)))
	size, err := g.files.Blobs.Receive(g.t.Context(), id, 0, strings.NewReader(script))
	g.must(err)
	g.must(g.files.Blobs.For("alice").Commit(id, digest, size))
	return order{to: "m1", method: callargs.MethodScript, args: fmt.Sprintf(`{"digest":"%s","size":%d}`, digest, size)}
}

func (g *rig) redactAs(by string, id call.JobID) (*apipb.RedactResponse, error) {
	resp, err := g.Redact(g.as(by), &apipb.RedactRequest{Record: uint64(g.row(id).Record)})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (g *rig) redact(id call.JobID) *apipb.RedactResponse {
	g.t.Helper()
	got, err := g.redactAs("root", id)
	g.must(err)
	return got
}

func (g *rig) wantFiles(when string, want int) {
	g.t.Helper()
	pass(0)
	if _, got := g.files.Blobs.Used(); got != want {
		g.t.Errorf("%s the cache has %d files; want %d", when, got, want)
	}
}

func TestRedactionRemovesTheFilesOfAClosedJob(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		done := ended("m1", call.OK)
		id, ping := g.stored(g.upload("secret"), done).ID, g.stored(order{to: "m1"}, done).ID
		_, err := g.redactAs("bob", id)
		g.wantError("without the right", err, call.Denied, "audit.redact")
		g.must(g.Dir.Root().Mkdir(statedir.AsidePrefix+"1", 0o700))
		got := g.redact(id)
		left := strings.Join(got.NotReached, "\n")
		if !got.Line || !strings.Contains(left, "repeat this command") || !strings.Contains(left, "set aside") {
			t.Errorf("Redact = %v; want the line removed, and the cache and the earlier state named", got)
		}
		g.wantFiles("while open jobs may not be loaded,", 1)

		g.boot()
		g.redact(ping)
		g.wantFiles("after the redaction of a job without files,", 1)
		g.faults.FailOnce("store.(*DB).Update", 1)
		_, err = g.redactAs("root", id)
		g.wantError("without a store", err, call.Unavailable, faulttest.Text)
		g.faults.Mend()
		if got := g.redact(id); got.Files != 1 || got.Line {
			t.Errorf("Redact = %v; want only one file removed", got)
		}
		_, err = g.redactAs("root", id)
		g.wantError("with nothing left", err, call.NotFound, "nothing else to remove")
	})
}

func TestRedactedJobLosesItsResultsAndFilesWhenItEnds(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.boot()
		m1 := g.connect("m1")
		id := g.start(g.upload("secret")).Run.Plan.ID
		got := g.redact(id)
		if !got.Open || !strings.Contains(strings.Join(got.NotReached, "\n"), "until the job finishes") {
			t.Errorf("Redact = %v; want it to say that the job is open", got)
		}
		g.wantFiles("while the job runs,", 1)
		m1.reply(call.OK, `"secret"`)
		if got := g.wantResult(id, "m1", call.OK, ""); len(got.Output) > 0 {
			t.Errorf("the output %s is kept", got.Output)
		}
		g.wantFiles("after the job", 0)

		g.redact(g.start(order{to: "m1"}).Run.Plan.ID)
		g.faults.FailAll("redactRest")
		m1.reply(call.OK, `"secret"`)
		g.wantLogged("the redaction is incomplete")
	})
}

func TestLogThatQuotesARedactedOrderIsKeptOnlyForItsReader(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, secret := g.connect("m1"), g.stored(order{to: "m1"}, ended("m1", call.OK)).ID
		g.redact(secret)
		quote := `"` + base64.StdEncoding.EncodeToString(secret[:]) + `"`
		run := func(method string) *Running {
			r := g.start(order{to: "m1", method: method})
			m1.reply(call.OK, quote)
			return r
		}
		r := run(store.MethodMachineLog)
		for _, want := range []string{quote, ""} {
			if got := g.wantResult(r.Run.Plan.ID, "m1", call.OK, ""); string(got.Output) != want {
				t.Errorf("the stored log is %q; want %q", got.Output, want)
			}
			r.WatcherLeft()
		}
		g.faults.FailAll("DropQuotingLog")
		for method, want := range map[string]bool{"test.ping": false, store.MethodMachineLog: true} {
			if run(method).WatcherLeft(); g.logged("may still contain a redacted order") != want {
				t.Errorf("after %s without a store, the log warns: %t", method, !want)
			}
		}
	})
}

func TestOnlyPeersThatOweAnAnswerMayReadTheFilesOfAJob(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, script := g.connect("m1"), g.upload("echo")
		script.behind, script.wait = "m2", true
		id := g.start(script).Run.Plan.ID
		may := func(role pki.Role, name string) bool {
			return len(g.FilesOf(id, pki.Identity{Role: role, Name: name})) > 0
		}
		if !may(pki.Minion, "m1") || !may(pki.Overlord, "rack1") || may(pki.Minion, "rack1") || may(pki.Minion, "m3") {
			t.Error("the files are not for just the job's machine and its sub-overlord")
		}
		if m1.reply(call.OK, "{}"); may(pki.Minion, "m1") {
			t.Error("a machine that has answered may still read the files")
		}
	})
}
