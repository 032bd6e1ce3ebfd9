//go:build bench

package overlordtest_test

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/provision/wire"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/freeport"
)

func approveAll(c *settings.ProvisionConfig) { c.Approve = settings.ApproveRules{{MAC: "*"}} }

// TestBenchBoot lets 200 new nodes do at once what firmware and provisiond do, each from its own address:
// get the boot script, the script of 10 node scripts and a join token, and report the result. The time of the
// script includes the TLS handshake. The nodes share the overlord's processors.
func TestBenchBoot(t *testing.T) {
	const scripts = 10
	nodes := budget.Size(200, 5)
	s := newSite(t, approveAll)
	for i := range scripts {
		s.Put(fmt.Sprintf("nodescripts/init/all/%d-bench", 10+i),
			"#!/bin/sh\necho \"echo ran for $NODENAME\"\n", 0o755)
	}
	took, start := make([]time.Duration, nodes), make(chan struct{})
	var all sync.WaitGroup
	for i := range nodes {
		m := s.Metal(fmt.Sprintf("52:54:00:00:03:%02X", i), fmt.Sprintf("127.0.3.%d", i+1), nil)
		all.Go(func() {
			<-start
			m.Boot()
			asked := time.Now()
			script := m.Script()
			took[i] = time.Since(asked)
			line := "echo ran for " + script.Header.Get(wire.HeaderNode) + "\n"
			if script.Status != http.StatusOK || strings.Count(string(script.Body), line) != scripts {
				t.Errorf("the script of node %d: %v", i, script)
			}
			join := m.Post("join", wire.Request{})
			result := m.Post("result", wire.Request{State: "init", Digest: script.Header.Get("Digest")})
			if join.Status != http.StatusOK || result.Status != http.StatusNoContent {
				t.Errorf("node %d: join %d, result %v", i, join.Status, result)
			}
		})
	}
	close(start)
	all.Wait()
	slices.Sort(took)
	what := fmt.Sprintf("%d nodes boot at once: time for the script, 99th percentile", nodes)
	budget.Provisioning.Time(t, what, took[nodes*99/100], 3*time.Second)
}

// TestBenchCapsule compares the overlord with nginx on one file. Both speak HTTP/1.1 over TLS 1.3 with the
// same cipher, to the same number of curl processes. They take turns, and the median of the rounds counts.
func TestBenchCapsule(t *testing.T) {
	const nodes = 4
	size := budget.Size[int64](256<<20, 1<<20)
	s := newSite(t, approveAll)
	s.Put("vnfs/v/vnfs.img", "", 0o644)
	path := filepath.Join(s.Statedir, "vnfs/v/vnfs.img")
	fill(t, path, size)
	theirURL := startNginx(s, filepath.Dir(path)) + "/vnfs.img"
	machines := make([]*overlordtest.Metal, nodes)
	for i := range machines {
		machines[i] = s.Metal(fmt.Sprintf("52:54:00:00:02:%02X", i), fmt.Sprintf("127.0.2.%d", i+1), nil)
		machines[i].Boot()
	}
	machines[0].File(http.MethodHead, "vnfs/v/vnfs.img", nil) // The overlord computes the digest once.

	urls := []string{"https://" + s.Address + wire.Path + "files/vnfs/v/vnfs.img", theirURL}
	took := budget.Alternate(3, 2, func(way int) time.Duration { return timeDownloads(t, machines, size, urls[way]) })
	work := fmt.Sprintf("%d nodes download an image of %d MiB", nodes, size>>20)
	budget.Peers.Compare(t, work, took[0], "nginx", took[1], 1/0.9)
}

// fill makes a file of that size that is not all the same.
func fill(t *testing.T, path string, size int64) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	block := make([]byte, 1<<20)
	rand.Read(block)
	for range size >> 20 {
		if _, err := f.Write(block); err != nil {
			t.Fatal(err)
		}
	}
	old := time.Now().Add(-time.Hour)
	if err := os.Chtimes(path, old, old); err != nil {
		t.Fatal(err)
	}
}

// timeDownloads lets every machine fetch a file at once, and returns the time until all have it.
func timeDownloads(t *testing.T, machines []*overlordtest.Metal, size int64, url string) time.Duration {
	t.Helper()
	var all sync.WaitGroup
	began := time.Now()
	for i, m := range machines {
		all.Go(func() {
			cmd := exec.CommandContext(t.Context(), "curl", "-fsSk", "--noproxy", "*", "--http1.1",
				"--tlsv1.3", "--tls13-ciphers", "TLS_AES_128_GCM_SHA256",
				"--interface", fmt.Sprintf("127.0.2.%d", i+1),
				"-H", "@-", "-o", os.DevNull, "-w", "%{size_download}", url)
			cmd.Stdin = strings.NewReader("Authorization: " + m.Authorization())
			if out, err := cmd.CombinedOutput(); err != nil || string(out) != strconv.FormatInt(size, 10) {
				t.Errorf("curl %s: %v: %s", url, err, out)
			}
		})
	}
	all.Wait()
	return time.Since(began)
}

// nginxConfig has Debian's settings for files. reuseport spreads the connections over the workers.
const nginxConfig = `daemon off; user root; worker_processes auto; pid nginx.pid; error_log stderr;
events {}
http {
	access_log off; sendfile on; tcp_nopush on;
	client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
	server { listen %s ssl reuseport; ssl_protocols TLSv1.3; ssl_certificate cert; ssl_certificate_key key; root %q; }
}
`

// startNginx serves a directory until the test ends, and returns its URL.
func startNginx(s *overlordtest.Site, root string) string {
	t := s.T
	t.Helper()
	if _, err := os.Stat("/usr/sbin/nginx"); err != nil {
		t.Skip("SKIPPED nginx is missing; tools/setup.sh installs it")
	}
	dir, address := t.TempDir(), freeport.Address(t, "tcp")
	if err := os.WriteFile(dir+"/nginx.conf", fmt.Appendf(nil, nginxConfig, address, root), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
		"-nodes", "-subj", "/CN=nginx", "-keyout", dir+"/key", "-out", dir+"/cert").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cmd := exec.Command("/usr/sbin/nginx", "-e", "stderr", "-p", dir, "-c", dir+"/nginx.conf")
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Signal(syscall.SIGTERM); cmd.Wait() })
	s.Until("nginx listens", func() bool {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil
	})
	return "https://" + address
}
