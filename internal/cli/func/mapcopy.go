package funccmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/minion/agent"
	"dominion/internal/overlord/shared/statedir"
)

const (
	// funcMapFile is where Func keeps its map.
	funcMapFile = "/var/lib/func/map"
	// funcMapOwner has the pin of the fleet whose map is in funcMapFile, and the name of a sub-overlord.
	funcMapOwner = funcMapFile + ".fleet"
)

// claimFuncMap returns the default file for the copy of an overlord's map. That is func/map in its state directory if
// that folder exists, as in the demo. Otherwise it is Func's file, unless another fleet or Func itself uses that.
func (a *app) claimFuncMap(ctx context.Context, conn *client.Conn) (string, error) {
	if state := a.Endpoint().State; state != "" {
		if info, err := os.Stat(filepath.Join(state, "func")); err == nil && info.IsDir() {
			return filepath.Join(state, "func", "map"), nil
		}
	}
	status, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{})
	if err != nil {
		return "", err
	}
	source := status.GetPin()
	if status.GetParent() != nil { // Its map has only a part of the fleet.
		source += " " + status.GetName()
	}

	owner, err := os.ReadFile(funcMapOwner)
	switch {
	case err == nil && strings.TrimSpace(string(owner)) == source:
		return funcMapFile, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return "", err
	}
	if _, err := os.Stat(funcMapFile); err == nil {
		const advice = "use --copy FILE, or remove that map if it is no longer needed"
		if len(owner) > 0 {
			return "", fmt.Errorf("%s belongs to another fleet or overlord; %s", funcMapFile, advice)
		}
		if program := findRealBuildMap(); program != "" {
			return "", fmt.Errorf("%s belongs to %s; %s", funcMapFile, program, advice)
		}
	}

	if err := os.MkdirAll(filepath.Dir(funcMapFile), 0o755); err != nil { //nolint:gosec // Scripts of all users read it.
		return "", err
	}
	return funcMapFile, os.WriteFile(funcMapOwner, []byte(source+"\n"), 0o644) //nolint:gosec // A pin is no secret.
}

// checkCopyFile refuses a file in a state directory, such as the map by which another overlord routes its orders.
func checkCopyFile(file string) error {
	path, err := filepath.Abs(file)
	if err != nil {
		return err
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}

	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		for _, key := range []string{statedir.LogKey, agent.FileKey.Name} {
			if _, err := os.Lstat(filepath.Join(path, key)); err == nil {
				return cli.Usagef("--copy %s: %s is a state directory; specify a file outside it", file, path)
			}
		}
	}
	return nil
}

// findRealBuildMap returns the path of Func's own func-build-map, or "". Dominion's is a link.
func findRealBuildMap() string {
	path, err := exec.LookPath(funcBuildMap)
	if err != nil {
		return ""
	}
	self, _ := os.Executable() // Without it, no file counts as this program.
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() || cli.SameFile(path, self) {
		return ""
	}
	return path
}
