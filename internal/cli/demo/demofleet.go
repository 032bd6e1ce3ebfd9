package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// demoSite is a sub-overlord of the demo.
type demoSite struct {
	name     string
	parent   string // parent is the state directory of the overlord above it.
	machines int
}

// demoSites has each parent before its children.
var demoSites = [...]demoSite{{"berlin", "overlord", 4}, {"potsdam", "berlin", 2}, {"tokyo", "overlord", 4}}

// demoNames returns n names, a quarter of them databases.
func demoNames(n int) []string {
	var names []string
	for i := range n {
		if i < n-n/4 {
			names = append(names, fmt.Sprintf("web%02d", i+1))
		} else {
			names = append(names, fmt.Sprintf("db%02d", i-(n-n/4)+1))
		}
	}
	return names
}

// startOverlord starts the top overlord, and returns when it answers.
func (d *demo) startOverlord(ctx context.Context) error {
	minions := phrase.Plural(len(d.minions), "machine")
	if err := d.say("starting an overlord, %s and three sites in %s\n", minions, d.dir); err != nil {
		return err
	}
	var err error
	if d.confdPort, err = findFreeUDPPort(ctx); err != nil {
		return err
	}
	if err := d.spawnDaemon("overlord", "overlord", demoTopConfig, "--name", "demo"); err != nil {
		return err
	}

	if d.server, err = d.address(ctx, d.state()); err != nil {
		return err
	}
	status, err := d.status(ctx, d.top, func(*apipb.StatusResponse) bool { return true })
	d.pin = status.GetPin()
	return err
}

func findFreeUDPPort(ctx context.Context) (string, error) {
	conn, err := new(net.ListenConfig).ListenPacket(ctx, "udp4", demoIP(1)+":0")
	if err != nil {
		return "", fmt.Errorf("find a free port: %w", err)
	}
	_, port, err := net.SplitHostPort(conn.LocalAddr().String())
	return port, errors.Join(err, conn.Close())
}

// spawnDaemon starts an overlord or a minion, whose state directory has this name. settings are lines of YAML.
func (d *demo) spawnDaemon(role, name, settings string, flags ...string) error {
	config, err := d.writeConfig(role, name, settings)
	if err != nil {
		return err
	}
	return d.spawn(name, append([]string{role, "--state", filepath.Join(d.dir, name), "--config", config}, flags...)...)
}

// spawnMinions starts machines that join an overlord with a token.
func (d *demo) spawnMinions(ctx context.Context, conn *client.Conn, address string, names []string) error {
	token, err := d.writeToken(ctx, conn, &apipb.CreateTokenRequest{Name: target.Fold(names), Uses: uint64(len(names))})
	if err != nil {
		return err
	}
	for _, name := range names {
		flags := []string{"--name", name, "--overlord", address, "--pin", d.pin, "--token-file", token}
		if err := d.spawnDaemon("minion", name, "", flags...); err != nil {
			return err
		}
	}
	return nil
}

// writeToken makes a token, and returns its file.
func (d *demo) writeToken(ctx context.Context, conn *client.Conn, ask *apipb.CreateTokenRequest) (string, error) {
	token, err := conn.Admin.CreateToken(ctx, ask)
	if err != nil {
		return "", fmt.Errorf("create a token: %w", err)
	}
	name := "token-" + token.GetInfo().GetId()
	return filepath.Join(d.dir, name), d.writeFile(name, token.GetToken()+"\n", 0o600)
}

// startFleet starts the sites and the minions, and returns when they and demoNewcomer are in the map.
func (d *demo) startFleet(ctx context.Context) error {
	if err := d.spawnMinions(ctx, d.top, d.server, d.minions); err != nil {
		return err
	}
	for _, site := range demoSites {
		if err := d.startSite(ctx, site); err != nil {
			return err
		}
	}
	if err := d.awaitTopMachines(ctx); err != nil {
		return err
	}

	web := slices.DeleteFunc(slices.Clone(d.minions), func(name string) bool { return !strings.HasPrefix(name, "web") })
	return d.runQuietly(ctx, []string{"group", "set", "web", target.Fold(web)}, []string{"map", "build"})
}

// awaitTopMachines returns when all machines directly below the top overlord are connected.
func (d *demo) awaitTopMachines(ctx context.Context) error {
	want := uint64(len(d.minions)) + 1 // demoNewcomer counts too.
	for _, site := range demoSites {
		if site.parent == "overlord" {
			want++
		}
	}
	_, err := d.status(ctx, d.top, func(s *apipb.StatusResponse) bool { return s.GetConnected() == want })
	return err
}

// startSite starts a sub-overlord and its machines, and returns when they are connected.
func (d *demo) startSite(ctx context.Context, site demoSite) error {
	token, err := d.writeToken(ctx, d.top, &apipb.CreateTokenRequest{Name: site.name, Role: string(pki.Overlord)})
	if err != nil {
		return err
	}
	parent, err := d.address(ctx, filepath.Join(d.dir, site.parent))
	if err != nil {
		return err
	}
	flags := []string{"--name", site.name, "--parent", parent, "--pin", d.pin, "--token-file", token}
	if err := d.spawnDaemon("overlord", site.name, "", flags...); err != nil {
		return err
	}

	state := filepath.Join(d.dir, site.name)
	address, err := d.address(ctx, state)
	if err != nil {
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
	for i := range site.machines {
		// Single digits would fold to app[1-3,4] in a pipe, because [1-4] is a character class in a target.
		names = append(names, fmt.Sprintf("%s-app%02d", site.name, i+1))
	}
	if err := d.spawnMinions(ctx, conn, address, names); err != nil {
		return err
	}
	_, err = d.status(ctx, conn, func(s *apipb.StatusResponse) bool { return s.GetConnected() == uint64(len(names)) })
	return err
}

// address waits for the overlord to write its listen address, and returns it.
func (d *demo) address(ctx context.Context, state string) (string, error) {
	var addr string
	err := d.poll(ctx, "the overlord's address", func() (bool, error) {
		b, err := os.ReadFile(filepath.Join(state, "address"))
		addr = strings.TrimSpace(string(b))
		return err == nil && addr != "", nil
	})
	return addr, err
}

func (d *demo) status(
	ctx context.Context, conn *client.Conn, enough func(*apipb.StatusResponse) bool,
) (*apipb.StatusResponse, error) {
	var s *apipb.StatusResponse
	err := d.poll(ctx, "the fleet", func() (_ bool, err error) {
		s, err = conn.Fleet.Status(ctx, &apipb.StatusRequest{})
		return err == nil && enough(s), err
	})
	return s, err
}
