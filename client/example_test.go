package client_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/testing/fleettest"
	"dominion/target"
)

// Orders go by the map to machines below any number of overlords, and are used
// as orders to direct ones are. The results come as machines answer.
func ExampleClient_Call_delegate() {
	site := exampleSite() // It sets DOMINION_STATE, and has a map's file.
	defer site.end()
	ctx := context.Background()

	c, err := client.New(ctx, "web*", client.Options{
		MapFile: site.mapFile, // Without a file, the overlord finds the routes.
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()
	job, err := c.Call(ctx, "test.ping", nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer job.Close()
	for r, err := range job.Results() {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(r.Machine, r.Status(), string(r.Output))
	}
	// Output:
	// web1 answered {"ok":true}
	// web2 answered {"ok":true}
}

// All results at once, by machine.
func ExampleJob_ByMachine() {
	site := exampleSite()
	defer site.end()
	ctx := context.Background()

	conn, err := client.Dial(ctx, client.Endpoint{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer conn.Close()
	c, err := conn.Target("web*!web2", client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	job, err := c.Call(ctx, "test.ping", nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	results, err := job.ByMachine()
	fmt.Println(len(results), results["web1"].Status(), err)
	// Output: 1 answered <nil>
}

// A copy has two parts. Send uploads the files to the overlord, and the method copy.put makes the machines download
// them from there.
func ExampleConn_Send() {
	site := exampleFleet() // It sets DOMINION_STATE, and has a directory with the file motd.
	defer site.end()
	ctx := context.Background()
	source := filepath.Join(site.dir, "motd")
	destination := filepath.Join(site.dir, "motd.copy") // This is an absolute path on the machines.

	conn, err := client.Dial(ctx, client.Endpoint{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer conn.Close()
	sent, err := conn.Send(ctx, source, client.SendOptions{})
	if err != nil {
		fmt.Println(err)
		return
	}

	machines, err := conn.Target("m*", client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	job, err := machines.Call(ctx, "copy.put", map[string]any{
		"path":          destination,
		"manifest":      sent.Manifest.String(),
		"manifest_size": sent.ManifestSize,
		"mode":          "0644",
		"validate":      "test -s %s", // "reload", "restart", "apply" and "must_reconnect" guard a change too.
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer job.Close()
	for r, err := range job.Results() {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(r.Machine, r.Status(), r.Detail)
	}
	// Output: m01 answered
}

// The machines keep a schedule and run it by themselves, so the program can exit.
func ExampleClient_SetSchedule() {
	site := exampleFleet() // It sets DOMINION_STATE.
	defer site.end()
	ctx := context.Background()

	conn, err := client.Dial(ctx, client.Endpoint{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer conn.Close()
	steps, err := conn.ParseSteps(ctx, "steps.yaml", strings.NewReader("- run: [df, /]"))
	if err != nil {
		fmt.Println(err)
		return
	}

	machines, err := conn.Target("m*", client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	// The other fields are Every, which replaces Cron, Within and Until.
	times := client.ScheduleTimes{Cron: "30 3 * * *", Zone: "UTC", Spread: 10 * time.Minute}
	schedule, err := machines.SetSchedule(ctx, "disk-report", times, steps)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(schedule.Name, "is", schedule.State, "on", schedule.Machines)
	// Output: disk-report is active on m01
}

// site is what the examples speak to. An example gets no testing.T, so the site stands in for one.
type site struct {
	testing.TB
	dir, mapFile string
	clean        []func()
}

func newSite() *site {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	return &site{dir: dir}
}

// exampleFleet starts a real overlord with the machine m01.
func exampleFleet() *site {
	s := newSite()
	write(s, filepath.Join(s.dir, "motd"), []byte("hello\n"))
	s.Setenv("DOMINION_STATE", fleettest.New(s, 1).State)
	return s
}

// exampleSite starts a fake overlord with two machines below dc1.
func exampleSite() *site {
	s := newSite()
	s.mapFile = filepath.Join(s.dir, "map")
	write(s, s.mapFile, []byte("dc1:\n    web1: {}\n    web2: {}\n"))
	f := newFake(s, "dc1", "web1", "web2")
	f.delegate = true
	f.resolve = func(r *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
		e, err := target.Parse(r.GetTarget())
		if err != nil || !r.GetDelegate() {
			return nil, err
		}
		res, err := e.Resolve(target.Env{Known: f.known})
		return &apipb.ResolveResponse{Names: target.Fold(res.Names), Unknown: target.Fold(res.Unknown)}, err
	}
	s.Setenv("DOMINION_STATE", f.state(s))
	return s
}

func (s *site) end() {
	for _, f := range slices.Backward(s.clean) {
		f()
	}
	if err := os.RemoveAll(s.dir); err != nil {
		panic(err)
	}
}

func (s *site) Helper()           {}
func (s *site) Cleanup(f func())  { s.clean = append(s.clean, f) }
func (s *site) Fatal(args ...any) { panic(fmt.Sprint(args...)) }
func (s *site) Output() io.Writer { return os.Stderr }

func (s *site) Context() context.Context          { return context.Background() }
func (s *site) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (s *site) Errorf(format string, args ...any) { s.Fatalf(format, args...) }

func (s *site) TempDir() string {
	dir, err := os.MkdirTemp(s.dir, "")
	if err != nil {
		panic(err)
	}
	return dir
}

// Setenv leaves the variable empty afterwards, which means the same as unset.
func (s *site) Setenv(key, value string) {
	if err := os.Setenv(key, value); err != nil {
		panic(err)
	}
	s.Cleanup(func() { _ = os.Setenv(key, "") }) // It has accepted this key before.
}
