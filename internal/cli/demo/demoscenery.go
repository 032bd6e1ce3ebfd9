package demo

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"dominion/internal/cli/webconsole"
)

// demoOffline is stopped for the console, so that its pages have a problem to show.
const demoOffline = "tokyo-app04"

// addScenery gives each page of the console something to show.
func (d *demo) addScenery(ctx context.Context) error {
	const what = "adding groups, labels, steps, a schedule, a node, a rollout and an event"
	if err := d.say("\n%s; %s goes offline on purpose\n", what, demoOffline); err != nil {
		return err
	}
	commands := [][]string{
		{"group", "set", "db", "db*", "--dynamic"},
		{"group", "set", "berlin", "berlin-app[01-04]"},
		{"group", "set", "tokyo", "tokyo-app[01-04]"},
		{"group", "set", "canary", "web01"},
		{"label", "set", "@web", "role=web", "rack=a1"},
		{"label", "set", demoNewcomer, "role=spare", "rack=b2"},
		{"rule", "set", "@canary", "memory", "--when", "memory.percent > 0", "--text", "the demo's rule always warns"},
		{"schedule", "set", "heartbeat", "@canary", "--every", "1m", "test.ping"},
		{"steps", "check.yaml", "@berlin", "--comment", "three steps as one order"},
		{"run", "@web", "--canary", "1,50%", "--comment", "a rollout in three stages", "--", "uname", "-sr"},
	}
	if err := d.runQuietly(ctx, commands...); err != nil {
		return err
	}
	if err := d.announceNode(ctx); err != nil {
		return fmt.Errorf("announce a node: %w", err)
	}
	_, err := d.halt(ctx, demoOffline)
	return err
}

// announceNode makes the first request of a bare machine that boots. The node then waits for approval.
func (d *demo) announceNode(ctx context.Context) error {
	address, err := os.ReadFile(filepath.Join(d.state(), "boot_address"))
	if err != nil {
		return err
	}
	url := "http://" + strings.TrimSpace(string(address)) + "/boot/ipxe?mac=52:54:00:00:00:02"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

func (d *demo) serveConsole(ctx context.Context) error {
	if err := d.say("\n"); err != nil {
		return err
	}
	flags := webconsole.Flags{Confirm: "page", Checkpoints: filepath.Join(d.dir, "config", "dominion")}
	return webconsole.Serve(ctx, d.a.App, d.top, flags)
}
