package overlordtest_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/blob"
	"dominion/call"
	"dominion/client"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/wire/session"
	"dominion/internal/work/callargs"
	"dominion/target"
)

// nosyFleet has the machines m1 and m2 at the top, and low1 and low2 at a site. They keep their calls open.
type nosyFleet struct {
	top, site *fleettest.Fleet
	machines  map[string]*overlordtest.FakeMinion
	calls     map[string]chan *fleetpb.Call
}

func startNosyFleet(t *testing.T) nosyFleet {
	t.Helper()
	f := nosyFleet{
		top:      fleettest.Start(t, fleettest.Config()),
		machines: make(map[string]*overlordtest.FakeMinion), calls: make(map[string]chan *fleetpb.Call),
	}
	token, err := f.top.Conn.Admin.CreateToken(t.Context(), &apipb.CreateTokenRequest{Name: "site", Role: "overlord"})
	if err != nil {
		t.Fatal(err)
	}
	cfg := fleettest.Config()
	cfg.Name, cfg.Parent, cfg.Pin, cfg.Token = "site", f.top.Address, f.top.Pin, token.Token
	f.site = fleettest.Start(t, cfg)

	for name, at := range map[string]*fleettest.Fleet{"m1": f.top, "m2": f.top, "low1": f.site, "low2": f.site} {
		calls := make(chan *fleetpb.Call, 8)
		f.calls[name] = calls
		f.machines[name] = &overlordtest.FakeMinion{OnCall: func(_ *session.Session, _ uint64, c *fleetpb.Call) {
			calls <- proto.CloneOf(c)
		}}
		f.machines[name].ConnectBelow(t, f.top, at, name)
	}
	f.top.Until("the top knows the site's machines", func() bool {
		r, err := f.top.Conn.Fleet.Resolve(t.Context(), &apipb.ResolveRequest{Target: "low*", Delegate: true})
		return err == nil && r.Count == 2
	})
	return f
}

func (f nosyFleet) download(t *testing.T, machine string, d blob.Digest, job call.JobID) ([]byte, error) {
	args, _ := json.Marshal(session.BlobArgs{Digest: d.String(), Job: job.String()})
	r, err := f.machines[machine].Session.Pull(t.Context(), session.MethodBlob, args, session.BlobStream)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func nameSecret(machine string) string { return "the-secret-of-" + machine }

// wantOnlyOwnFiles lets each machine ask for the manifest and the file of each machine.
func (f nosyFleet) wantOnlyOwnFiles(t *testing.T, job call.JobID, in callargs.PutIn) {
	t.Helper()
	manifests := make(map[string]blob.Digest)
	for name := range f.machines {
		own := in
		if err := own.ChooseManifest(name); err != nil {
			t.Fatal(err)
		}
		manifests[name], _ = blob.ParseDigest(own.Manifest)
		text, err := f.download(t, name, manifests[name], job)
		if m, _ := blob.ReadManifest(bytes.NewReader(text)); err != nil || len(m.Salt) < 20 {
			t.Fatalf("%s reads its manifest as %q, %v; want one with a salt", name, text, err)
		}
		if got, err := f.download(t, name, sha256.Sum256([]byte(nameSecret(name))), job); string(got) != nameSecret(name) {
			t.Errorf("%s reads its file as %q, %v", name, got, err)
		}
	}

	for name := range f.machines { // By now, the site has the files of both of its machines.
		for other, manifest := range manifests {
			for _, d := range []blob.Digest{manifest, sha256.Sum256([]byte(nameSecret(other)))} {
				if got, err := f.download(t, name, d, job); other != name && (call.CodeOf(err) != call.Denied || len(got) > 0) {
					t.Errorf("%s reads %q of %s, %v; want a refusal", name, got, other, err)
				}
			}
		}
	}
}

// listFilesWith returns the files below a directory that contain a text.
func listFilesWith(dir, text string) (paths []string) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			if content, _ := os.ReadFile(filepath.Join(dir, path)); bytes.Contains(content, []byte(text)) {
				paths = append(paths, path)
			}
		}
		return nil
	})
	return paths
}

func TestMachineGetsNoFileOfAnother(t *testing.T) {
	t.Parallel()
	for _, method := range []string{callargs.MethodPut, client.MethodSteps} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			f, source := startNosyFleet(t), filepath.Join(t.TempDir(), "key")
			if err := os.WriteFile(source, []byte(nameSecret("{{ .name }}")), 0o600); err != nil {
				t.Fatal(err)
			}
			job := orderOwnFiles(t, f.top.Conn, method, source)
			defer job.Close()

			var in callargs.PutIn
			for name, calls := range f.calls {
				c := <-calls
				whole, _ := proto.Marshal(c)
				whole = bytes.ReplaceAll(whole, []byte(nameSecret(name)), nil)
				if bytes.Contains(whole, []byte(nameSecret(""))) {
					t.Errorf("the call of %s has another machine's file: %q", name, whole)
				}
				in = readPut(t, c.Args)
			}
			f.wantOnlyOwnFiles(t, job.ID, in)

			if paths := listFilesWith(f.site.State, nameSecret("m")); paths != nil {
				t.Errorf("the site has the files of the top's machines in %s", paths)
			}
			for _, path := range listFilesWith(f.top.State, nameSecret("")) {
				if !strings.HasPrefix(path, "blobs/") {
					t.Errorf("the overlord has a machine's file outside its cache, in %s", path)
				}
			}
		})
	}
}

// orderOwnFiles copies a template to all machines, by a method or by its step.
func orderOwnFiles(t *testing.T, conn *client.Conn, method, source string) (job *client.Job) {
	t.Helper()
	c, err := conn.Target(target.Fold([]string{"m1", "m2", "low1", "low2"}), client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if method == client.MethodSteps {
		var list *client.Steps
		text := strings.NewReader("- {copy: " + source + ", to: /etc/key, template: true}")
		if list, err = conn.ParseSteps(t.Context(), "steps.yaml", text); err == nil {
			job, err = c.RunSteps(t.Context(), list)
		}
	} else {
		var sent *client.Sent
		if sent, err = c.SendEach(t.Context(), source, client.Each{Template: true}, client.SendOptions{}); err == nil {
			job, err = c.Call(t.Context(), method, map[string]any{"path": "/etc/key", "manifests": sent.Manifests})
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return job
}

// readPut returns the arguments of a copy, or of the first step of a list, which must embed no file.
func readPut(t *testing.T, args []byte) callargs.PutIn {
	t.Helper()
	var in struct {
		callargs.PutIn
		Steps []struct{ With callargs.PutIn }
		Files map[string][]byte
	}
	if err := json.Unmarshal(args, &in); err != nil || len(in.Files) > 0 {
		t.Fatalf("the arguments are %s, %v", args, err)
	}
	if in.Steps != nil {
		return in.Steps[0].With
	}
	return in.PutIn
}
