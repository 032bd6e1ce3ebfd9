//go:build system

package systemtest_test

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// stageImage runs stage.sh for the site's program, with these variables. It makes the folder "image".
func (s *site) stageImage(variables string) {
	s.t.Helper()
	script := program.Source(s.t) + "/contrib/container/stage.sh"
	s.shell("umask 077; " + variables + " '" + script + "' image '" + s.binary + "'")
}

func TestFleetStagedImageHasWhatAPackageHas(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	today := s.binary
	s.binary = s.executable("usr/bin/dominion", []byte("own"))
	s.executable("usr/lib/dominion/dominion-linux-arm64", []byte("other"))
	s.stageImage("SSL_CERT_FILE=" + s.write("authorities", "trusted"))

	s.shell(`cmp usr/bin/dominion image/root/usr/local/bin/dominion
		cmp usr/lib/dominion/dominion-linux-arm64 image/root/usr/local/lib/dominion/dominion-linux-arm64
		cmp authorities image/root/etc/ssl/certs/ca-certificates.crt
		test -f image/Containerfile
		! find image ! -perm -004 | grep .`)

	s.binary = today
	s.up("--config", s.dir+"/image/root/etc/dominion/overlord.yaml")
	s.addUnconfiguredTree()
	s.wantSafeDefaults(s.root.run)
}

// A builtImage is the overlord's image in a store of buildah's, which needs neither a daemon nor cgroups.
type builtImage struct {
	*site
	buildah   *user
	container string
	config    struct {
		Entrypoint, Cmd []string
		Healthcheck     struct{ Test []string }
	}
}

func (s *site) buildImage(variables string) *builtImage {
	s.t.Helper()
	s.stageImage(variables)
	im := &builtImage{site: s, buildah: s.user("buildah", "BUILDAH_ISOLATION=chroot")}
	im.buildah.binary = s.executable("buildah", []byte(`#!/bin/sh
exec buildah --root "`+s.dir+`/layers" --runroot "`+s.dir+`/run" --storage-driver vfs "$@"`))
	im.buildah.run("build", "--pull-never", "--format", "docker", "-t", "dominion", "image").exits(0)

	var inspected struct {
		Docker struct{ Config json.RawMessage }
	}
	inspection := im.buildah.run("inspect", "--type", "image", "dominion").exits(0)
	noError(s.t, json.Unmarshal(inspection.out.Bytes(), &inspected))
	noError(s.t, json.Unmarshal(inspected.Docker.Config, &im.config))
	im.replaceContainer()
	return im
}

func (im *builtImage) replaceContainer() {
	im.t.Helper()
	im.container = strings.TrimSpace(im.buildah.run("from", "--pull-never", "dominion").exits(0).out.String())

	// Buildah 1.28 chooses at random between the image's VOLUME and a -v for the same path.
	for _, path := range []string{"/var/lib/dominion", "/var/backups/dominion"} {
		im.buildah.run("config", "--volume", path+"-", im.container).exits(0)
	}
}

// makeVolume does what an engine does for a new named volume: it copies the image's folder.
func (im *builtImage) makeVolume(name, path string) {
	im.t.Helper()
	root := strings.TrimSpace(im.buildah.run("mount", im.container).exits(0).out.String())
	im.shell("rm -rf " + name + "; cp -a '" + root + path + "' " + name)
}

// listRunWords returns the arguments with which buildah runs a command in the container.
func (im *builtImage) listRunWords(command ...string) []string {
	return append([]string{
		"run", "--hostname", "dc1", "--cap-drop", "all",
		"-v", im.dir + "/state:/var/lib/dominion", "-v", im.dir + "/backups:/var/backups/dominion", im.container, "--",
	}, command...)
}

func (im *builtImage) exec(args ...string) *command {
	im.t.Helper()
	return im.buildah.run(im.listRunWords(append([]string{"dominion"}, args...)...)...)
}

// start runs the image's own command, and waits for its health check. stop ends it as an engine does.
func (im *builtImage) start() (stop func()) {
	im.t.Helper()
	flags := []string{"--listen", im.address, "--address", im.address}
	command := slices.Concat(im.config.Entrypoint, im.config.Cmd, flags)
	im.overlord = im.process("overlord",
		slices.Concat([]string{"env", "BUILDAH_ISOLATION=chroot", im.buildah.binary}, im.listRunWords(command...))...)
	im.until("the container is healthy", func() bool {
		if im.overlord.hasEnded() {
			im.t.Fatalf("the container has ended: %s", im.overlord.tail())
		}
		return im.buildah.run(im.listRunWords(im.config.Healthcheck.Test[1:]...)...).cmd.ProcessState.Success()
	})
	im.answers()

	var reloaded struct{ Daemons []struct{ PID int } }
	noError(im.t, json.Unmarshal(im.exec("reload", "-o", "json").exits(0).out.Bytes(), &reloaded))
	overlord, err := os.FindProcess(reloaded.Daemons[0].PID)
	noError(im.t, err)
	im.t.Cleanup(func() { _ = overlord.Kill() }) // It has ended if the test has called stop.

	return func() {
		im.t.Helper()
		noError(im.t, overlord.Signal(syscall.SIGTERM))
		if code := im.overlord.code(); code != 0 {
			im.t.Errorf("after SIGTERM the exit status is %d; want 0", code)
		}
	}
}

// This is docs/start/container.md with buildah in the place of podman.
func TestFleetImageRunsAFleet(t *testing.T) {
	t.Parallel()
	night.Only(t)
	needPrograms(t, "buildah", "curl")
	s := newSite(t, program.Today(t))
	s.state, s.address = s.dir+"/state/overlord", freeport.Address(t, "tcp")

	var alerts atomic.Int32
	chat := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { alerts.Add(1) }))
	defer chat.Close()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chat.Certificate().Raw})

	im := s.buildImage("SSL_CERT_FILE=" + s.write("authority", string(authority)))
	im.makeVolume("state", "/var/lib/dominion")
	im.makeVolume("backups", "/var/backups/dominion")
	stop := im.start()
	s.shell(`test "$(stat -c '%a %u' state/overlord)" = '700 65532'`)
	if name := s.status().Name; name != "dc1" {
		t.Errorf("the overlord is %q; want dc1", name)
	}

	// A machine gets the agent from the image.
	line := im.exec("token", "create", "--install").exits(0).prints(s.address).out.String()
	token := regexp.MustCompile(`\b[0-9a-f]{64}\b`).FindString(line)
	s.shell("curl -fsSk -H 'Authorization: Bearer " + token + "' -o agent https://" + s.address +
		"/install/dominion-linux-$(dpkg --print-architecture); cmp agent '" + s.binary + "'")
	s.minion("web1", "--token-file", s.write("token", token))
	s.await(1)

	alice := s.user("alice")
	invitation := s.write("invitation", im.exec("operator", "add", "alice").exits(0).out.String())
	pin := strings.TrimSpace(im.exec("pin").exits(0).out.String())
	alice.run("login", "alice", "--overlord", s.address, "--pin", pin, "--token-file", invitation).exits(0)
	alice.run("run", "web1", "--", "true").exits(0)

	// These need the time zones, the certificate authorities, a home and a temporary folder.
	im.exec("schedule", "set", "nightly", "web1", "--cron", "@daily", "--zone", "Asia/Kolkata", "--", "true").exits(0)
	im.exec("hook", "add", "webhook", chat.URL).exits(0)
	im.exec("hook", "test", "webhook").exits(0)
	if alerts.Load() == 0 {
		t.Error("no alert has arrived")
	}
	im.exec("audit", "verify", "--fleet").exits(0)

	im.exec("backup", "--daily").exits(0)
	archives, _ := filepath.Glob(s.dir + "/backups/dc1-*.tar.gz")
	if len(archives) != 1 {
		t.Fatalf("the volume has the archives %q; want one", archives)
	}
	archive := "/var/backups/dominion/" + filepath.Base(archives[0])
	im.exec("backup", "verify", archive).exits(0)
	im.wantRootUnchanged()

	// An upgrade is a new container on the old volumes.
	stop()
	im.replaceContainer()
	stop = im.start()
	s.await(1)
	alice.run("hook", "list").exits(0).prints("webhook")

	stop()
	im.makeVolume("state", "/var/lib/dominion")
	im.exec("restore", archive).exits(0)
	stop = im.start()
	s.await(1)
	im.exec("recover", "--confirm").exits(0)
	alice.run("run", "web1", "--", "true").exits(0)

	// An archive leaves and enters a pod through a pipe.
	inContainer := "BUILDAH_ISOLATION=chroot " + im.buildah.binary + " " + strings.Join(im.listRunWords("dominion"), " ")
	s.shell(inContainer + " backup - >piped.tar.gz && tar -tzf piped.tar.gz state/ca/root.key")
	stop()
	s.shell("cat piped.tar.gz | " + inContainer + " restore - --replace && test -d state/overlord/replaced-*")
}

// The overlord runs with the image's own configuration and command line, and the command runs in its container.
func TestFleetImageHasSafeDefaults(t *testing.T) {
	t.Parallel()
	night.Only(t)
	needPrograms(t, "buildah")
	s := newSite(t, program.Today(t))
	s.state, s.address = s.dir+"/state/overlord", freeport.Address(t, "tcp")
	im := s.buildImage("")
	im.makeVolume("state", "/var/lib/dominion")
	im.makeVolume("backups", "/var/backups/dominion")
	stop := im.start()

	s.addUnconfiguredTree()
	s.wantSafeDefaults(im.exec)
	stop()
}

// wantRootUnchanged checks that the container's user has written only to the volumes.
func (im *builtImage) wantRootUnchanged() {
	im.t.Helper()
	root := strings.TrimSpace(im.buildah.run("mount", im.container).exits(0).out.String())
	im.shell("! find '" + root + "' -user 65532 | grep -Ev '/var/(lib|backups)/dominion$'")
}
