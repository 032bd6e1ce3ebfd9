package order

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/client"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/modules/command"
	"dominion/internal/text/errtext"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
)

// describeScript prints the machine's architecture, and whether the agent runs as minion or overlord.
const describeScript = `uname -m; tr '\0' '\n' </proc/$PPID/cmdline | grep -x -e minion -e overlord | head -n 1`

func (u *Upgrade) remoteDir() string { return path.Join(u.UploadDir, "dominion-upgrade") }

// copyToReleased copies the programs to the machines, and returns the arguments of the command.run that
// installs them. It is the way for agents without agent.upgrade.
func (u *Upgrade) copyToReleased(ctx context.Context) (any, error) {
	programs, watchdogs := make(map[string]blob.Digest), make(map[string]blob.Digest)
	var machines map[string][]string
	if !u.Request.DryRun {
		var err error
		if machines, err = u.byArchitecture(ctx); err != nil {
			return nil, err
		}
	}
	own, _ := OwnPrograms(u.Version)
	for _, arch := range slices.Sorted(maps.Keys(machines)) {
		if u.Programs[arch] == "" {
			u.Sender.Face.Tell("no program for the architecture %s of %s; specify one with --program",
				arch, phrase.FoldedNames(machines[arch]))
			continue
		}
		dir, err := os.MkdirTemp(u.temp, "")
		if err == nil {
			programs[arch], err = upgrade.CopyTo(dir, u.Programs[arch])
		}
		watchdogs[arch] = programs[arch]
		if err == nil && cmp.Or(own[arch], u.Programs[arch]) != u.Programs[arch] {
			watchdogs[arch], err = upgrade.CopyTo(dir, own[arch])
		}
		if err != nil {
			return nil, fmt.Errorf("read the program for %s: %w", arch, err)
		}
		if err := u.copyDir(ctx, dir, machines[arch]); err != nil {
			return nil, err
		}
	}
	return map[string]any{"argv": upgrade.ReplaceCommand(u.remoteDir(), u.Patience, programs, watchdogs)}, nil
}

// byArchitecture returns the machines that answer, by architecture. It leaves out sub-overlords.
func (u *Upgrade) byArchitecture(ctx context.Context) (map[string][]string, error) {
	args := map[string]any{"argv": []string{"sh", "-c", describeScript}}
	groups, err := u.ask(ctx, u.names, time.Minute, upgrade.MethodRun, args)
	if err != nil {
		return nil, fmt.Errorf("agents of version 0.1.0 must be upgraded with command.run: %w", err)
	}
	machines := make(map[string][]string)
	for _, g := range groups {
		var r command.Result
		if g.Code != call.OK || json.Unmarshal(g.Output, &r) != nil || r.Stdout == nil {
			continue // the upgrade itself reports these machines
		}
		name, role, _ := strings.Cut(strings.TrimSpace(*r.Stdout), "\n")
		if role == "overlord" {
			u.leaveOut(g.Names)
			continue
		}
		arch := upgrade.Architecture(name)
		machines[arch] = append(machines[arch], g.Names...)
	}
	return machines, nil
}

// copyDir copies a local directory to the machines' upload directory.
func (u *Upgrade) copyDir(ctx context.Context, dir string, names []string) error {
	sent, err := u.Sender.Upload(ctx, dir, client.SendOptions{})
	if err != nil {
		return err
	}
	u.Sender.Face.ShowStep("copying the program to " + phrase.Plural(len(names), "machine"))
	u.copied = append(u.copied, names...)
	in := callargs.PutIn{
		Path: u.remoteDir(), Manifest: sent.Manifest.String(), ManifestSize: sent.ManifestSize, Checksum: true,
	}
	groups, err := u.ask(ctx, names, u.Request.Options.Timeout, callargs.MethodPut, in)
	if err != nil {
		return fmt.Errorf("agents of version 0.1.0 must receive the program with copy.put: %w", err)
	}
	for _, g := range groups {
		if g.Code != call.OK {
			u.Sender.Face.Tell("not copied to %s: %s", phrase.FoldedNames(g.Names), phrase.Reason(g.Code, g.Detail))
		}
	}
	return nil
}

// Leftovers returns the directory on the machines that holds the upload, or "" if none was copied there.
func (u *Upgrade) Leftovers() string {
	if len(u.copied) == 0 {
		return ""
	}
	return u.remoteDir()
}

// RemoveLeftovers removes the upload from the machines. The job needs the upload until it has closed.
func (u *Upgrade) RemoveLeftovers(ctx context.Context) error {
	args := map[string]any{"argv": []string{"rm", "-rf", u.remoteDir()}}
	_, err := u.ask(ctx, u.copied, time.Minute, upgrade.MethodRun, args)
	return err
}

// unwrapCommand turns the result of the command.run into the result that agent.upgrade would have.
func unwrapCommand(g *client.Group) {
	var r command.Result
	if json.Unmarshal(g.Output, &r) != nil {
		return
	}
	if g.Output = nil; r.Stdout != nil && json.Valid([]byte(*r.Stdout)) {
		g.Output = []byte(strings.TrimSpace(*r.Stdout))
	}
	hasCommandFailed := g.Code == call.Failed && !strings.HasPrefix(g.Detail, errtext.RanBut)
	if hasCommandFailed && r.Stderr != nil && *r.Stderr != "" {
		g.Detail = strings.TrimPrefix(strings.TrimSpace(*r.Stderr), "dominion "+upgrade.StepCommand+" replace: ")
	}
}
