//go:build bench

package nodes_test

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

	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/freeport"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/settings"
	"dominion/internal/provision/wire"
)

// Budgets on two cores.
const (
	budgetScript  = 3 * time.Second // the 99th percentile, when 200 nodes boot at once
	budgetOfNginx = 0.9             // of its throughput
)

func provisionBudget(t *testing.T, what string, figure, budget float64, unit string, within bool) {
	t.Helper()
	word := "within"
	if !within {
		word = "MISSED"
		t.Fail()
	}
	fmt.Printf("budget: %-64s %10.2f %-4s of %8.2f %-4s %s\n", what, figure, unit, budget, unit, word)
}

func approveAll(c *settings.ProvisionConfig) { c.Approve = settings.ApproveRules{{MAC: "*"}} }

// TestBudgetsBoot lets 200 new nodes do at once what firmware and provisiond do, each from its own address:
// get the boot script, the script of 10 node scripts and a join token, and report the result. The time of the
// script includes the TLS handshake. The nodes share the overlord's processors.
func TestBudgetsBoot(t *testing.T) {
	const nodes, scripts = 200, 10
	s := newSite(t, approveAll)
	for i := range scripts {
		s.Put(fmt.Sprintf("nodescripts/init/all/%d-bench", 10+i), "#!/bin/sh\necho \"echo ran for $NODENAME\"\n", 0o755)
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
			if script.Status != http.StatusOK || strings.Count(string(script.Body), "echo ran for "+script.Header.Get(wire.HeaderNode)+"\n") != scripts {
				t.Errorf("the script of node %d: %v", i, script)
			}
			join, result := m.Post("join", wire.Request{}), m.Post("result", wire.Request{State: "init", Digest: script.Header.Get("Digest")})
			if join.Status != http.StatusOK || result.Status != http.StatusNoContent {
				t.Errorf("node %d: join %d, result %v", i, join.Status, result)
			}
		})
	}
	began := time.Now()
	close(start)
	all.Wait()
	slices.Sort(took)
	fmt.Printf("provision: %d nodes done after %v, %d results on the audit log; script p50 %v\n",
		nodes, time.Since(began).Round(time.Millisecond), len(s.Audited("node.result")), took[nodes/2].Round(time.Millisecond))
	p99 := took[nodes*99/100]
	budget.CheckTime(t, "200 nodes boot at once with 10 scripts: p99 of the script", p99.Seconds(),
		budgetScript.Seconds(), 0, "s")
}

// TestBudgetsCapsule compares the overlord with nginx on one file of 1 GiB. Both speak HTTP/1.1 over TLS 1.3 with the
// same cipher, to the same number of curl processes. They take turns, and the median of the rounds counts.
func TestBudgetsCapsule(t *testing.T) {
	const nodes, rounds = 4, 9
	size := int64(1 << 30)
	if testing.Short() {
		size = 64 << 20
	}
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
	first := time.Now()
	machines[0].File(http.MethodHead, "vnfs/v/vnfs.img", nil)
	fmt.Printf("provision: digest of a capsule of %d MB, read for the first time: %v\n", size>>20, time.Since(first).Round(time.Millisecond))
	var ratios []float64
	for range rounds {
		ours := throughput(t, machines, size, "https://"+s.Address+wire.Path+"files/vnfs/v/vnfs.img")
		theirs := throughput(t, machines, size, theirURL)
		fmt.Printf("provision: a capsule of %d MB to %d nodes: %.0f MB/s; nginx %.0f MB/s\n", size>>20, nodes, ours, theirs)
		ratios = append(ratios, ours/theirs)
	}
	slices.Sort(ratios)
	provisionBudget(t, "throughput of a capsule, as a share of nginx's", ratios[rounds/2], budgetOfNginx, "", ratios[rounds/2] >= budgetOfNginx)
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

// throughput lets every machine fetch a file at once, and returns the sum in MB per second.
func throughput(t *testing.T, machines []*overlordtest.Metal, size int64, url string) float64 {
	t.Helper()
	var all sync.WaitGroup
	began := time.Now()
	for i, m := range machines {
		all.Go(func() {
			cmd := exec.CommandContext(t.Context(), "curl", "-fsSk", "--noproxy", "*", "--http1.1", "--tlsv1.3", "--tls13-ciphers", "TLS_AES_128_GCM_SHA256",
				"--interface", fmt.Sprintf("127.0.2.%d", i+1), "-H", "@-", "-o", os.DevNull, "-w", "%{size_download}", url)
			cmd.Stdin = strings.NewReader("Authorization: " + m.Authorization())
			if out, err := cmd.CombinedOutput(); err != nil || string(out) != strconv.FormatInt(size, 10) {
				t.Errorf("curl %s: %v: %s", url, err, out)
			}
		})
	}
	all.Wait()
	return float64(size) * float64(len(machines)) / time.Since(began).Seconds() / 1e6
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
	out, err := exec.Command("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=nginx",
		"-keyout", dir+"/key", "-out", dir+"/cert").CombinedOutput()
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
