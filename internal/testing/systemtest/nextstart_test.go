//go:build system

package systemtest_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

const wouldNotStart = "would not come back after a restart"

// Only the canary uses the file, since the agents of a test share their disk.
func TestFleetCanaryStopsAChangeThatBreaksTheAgent(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	config := s.write("own.yaml", cheapInventory())
	s.minion("m01", "--config", config)
	s.minion("m02")
	s.await(2)
	broken := s.write("broken.yaml", "loglevel: debug\n")

	for range 2 { // The second copy finds the canary's file up to date.
		s.root.ends(3, "copy --canary 1,100% "+broken+" m01,m02:"+config).tells(wouldNotStart, "loglevel", "skipped")
	}
	s.root.do("call m01 file.write " + config + ".other content=x")
	s.root.do("run m01 -- true")
	s.root.do("call m01 file.write --dry-run " + config + " content={}")
	s.root.do("call m01 file.write " + config + " content={}")

	s.root.run("run", "m01,m02", "--canary", "1,100%", "--shell", "--", "echo $DOMINION_MACHINE >>"+config).
		exits(3).tells(wouldNotStart)
	if text, _ := os.ReadFile(config); string(text) != "{}m01\n" {
		t.Errorf("the file has %q; want only the canary's line", text)
	}
}

func TestFleetDryRunForeseesABrokenAgent(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	dir := t.TempDir()
	config, policy := dir+"/own.yaml", dir+"/policy.yaml"
	good := map[string]string{
		config: cheapInventory() + "\npolicy: " + policy + "\n",
		policy: `- {operators: root, methods: "*", targets: "*"}`,
	}
	repair := func() {
		noError(t, os.RemoveAll(dir))
		noError(t, os.Mkdir(dir, 0o700))
		for path, text := range good {
			noError(t, os.WriteFile(path, []byte(text), 0o600))
		}
	}
	repair()
	s.minion("m01", "--config", config)
	s.await(1)
	broken := filepath.Join(t.TempDir(), "own.yaml")
	noError(t, os.WriteFile(broken, []byte("loglevel: debug\n"), 0o600))
	web := httptest.NewServer(http.FileServer(http.Dir(filepath.Dir(broken))))
	defer web.Close()

	const call = "call m01 file."
	for _, order := range []string{
		"copy " + broken + " m01:" + config,
		"copy " + filepath.Dir(broken) + "/ m01:" + dir,
		"steps " + s.write("steps.yaml", "- {call: file.write, with: {content: x, path: "+config+"}}") + " m01",
		call + "write " + config + " content=x",
		call + "append " + config + " content=x",
		call + "append " + config + " content=x in_place=true",
		call + "block " + config + " name=a content=x",
		call + "download path=" + config + " url=" + web.URL + "/own.yaml",
		call + "link " + config + " " + broken + " replace=true",
		call + "remove --yes-count 1 " + policy,
		call + "write " + policy + " content=x",
		call + "chmod " + policy + " 0666",
		call + "chown " + policy + " owner=nobody",
	} {
		s.root.ends(3, order+" -o json --dry-run").prints(wouldNotStart, dir)
		s.root.do(call+"write "+config, "content="+good[config]).prints("changed: false")
		s.root.ends(3, order+" -o json").prints(wouldNotStart)
		repair()
	}

	for _, flag := range []string{" --dry-run", ""} {
		s.root.ends(3, call+"remove --yes-count 1 -o json "+dir+" recursive=true"+flag).prints("Dominion's own")
		s.root.do(call+"write "+config, "content="+good[config]).prints("changed: false")
	}

	s.root.do(call + "chmod --dry-run " + policy + " 0644")
	s.root.ends(3, call+"write "+config+" content=x")
	s.root.do(call + "chmod " + policy + " 0644")
}
