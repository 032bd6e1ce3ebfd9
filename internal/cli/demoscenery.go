package cli

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/pki"
)

// demoSites are the sub-overlords of the demo. Each has demoSiteSize machines.
var demoSites = [...]string{"berlin", "tokyo"}

const demoSiteSize = 4

// addScenery gives the console something to show: sub-overlords, groups, a rollout, an event, and a machine away.
func (d *demo) addScenery(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, demoStart, fmt.Errorf("the demo did not grow within %s", demoStart))
	defer cancel()
	if err := d.say("\nadding two sub-overlords, groups, a rollout and an event\n"); err != nil {
		return err
	}
	top, err := client.Dial(ctx, client.Endpoint{State: d.state()})
	if err != nil {
		return err
	}
	defer top.Close()
	for _, site := range demoSites {
		if err := d.addSite(ctx, top, site); err != nil {
			return err
		}
	}
	for _, args := range [][]string{
		{"map", "build"},
		{"group", "set", "db", "db*", "--live"},
		{"group", "set", "berlin", "berlin-app[1,2,3,4]"},
		{"group", "set", "tokyo", "tokyo-app[1,2,3,4]"},
		{"group", "set", "canary", "web01"},
		{"rule", "set", "@canary", "memory", "--when", "memory.percent > 0", "--text", "the demo's rule always warns"},
		{"run", "@web", "--canary", "1,50%", "--comment", "a rollout in three stages", "--", "uname", "-sr"},
	} {
		if out, err := d.command(ctx, args).CombinedOutput(); err != nil {
			return fmt.Errorf("dominion %s: %w: %s", shellLine(args), err, out)
		}
	}
	last := d.kids[len(d.kids)-1]
	if err := last.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case c := <-d.died:
		if c != last {
			return &childError{c}
		}
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// addSite starts a sub-overlord and its machines.
func (d *demo) addSite(ctx context.Context, top *client.Conn, site string) error {
	joining, err := d.invite(ctx, top, d.state(), &apipb.CreateTokenRequest{Name: site, Role: string(pki.Overlord)})
	if err != nil {
		return err
	}
	state := filepath.Join(d.dir, site)
	args := []string{
		"overlord", "--state", state, "--name", site, "--listen", "127.0.0.1:0",
		"--config", filepath.Join(d.dir, "empty.yaml"), "--parent",
	}
	if err := d.spawn(site, append(args, joining...)...); err != nil {
		return err
	}
	conn, err := client.Dial(ctx, client.Endpoint{State: state})
	if err != nil {
		return err
	}
	defer conn.Close()
	hasParent := func(s *apipb.StatusResponse) bool { return s.GetParent().GetConnected() }
	if _, err := d.status(ctx, conn, hasParent); err != nil {
		return err
	}
	var names []string
	for i := range demoSiteSize {
		names = append(names, fmt.Sprintf("%s-app%d", site, i+1))
	}
	return d.enrol(ctx, conn, state, names)
}

func (d *demo) serveConsole(ctx context.Context) error {
	conn, err := client.Dial(ctx, client.Endpoint{State: d.state()})
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := d.say("\n"); err != nil {
		return err
	}
	flags := consoleFlags{confirm: "page", checkpoints: filepath.Join(d.dir, "config", "dominion")}
	return d.a.serveConsole(ctx, conn, flags)
}
