//go:build system && bench

package systemtest_test

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/delay"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
)

// distance is the round-trip time of a distant link.
const distance = 50 * time.Millisecond

// A route is one tool behind one link that can be made slow. Its shell starts in a folder of its own site.
type route struct {
	link *delay.Link
	site *distantSite
	sh   *user
	// isSSH marks the route of ssh and the tools on top of it. Its folder has the configurations cold and warm.
	isSSH bool
}

func (r route) run(line string) { r.sh.run("-c", line).exits(0) }

// routes has today's program and the last release, each by the operator's link and by the agent's, and ssh.
type routes struct {
	t           *testing.T
	today, past [2]route
	ssh         route
	rounds      int // rounds counts the measurements, so that each has other files.
}

func startRoutes(t *testing.T) *routes {
	t.Helper()
	needPrograms(t, "rsync", "scp")
	r := &routes{t: t, today: startRoutesOf(t, program.Today(t))}
	r.past = startRoutesOf(t, program.LastRelease(t))

	r.ssh = startSSHBeside(t, r.today[0])
	return r
}

// startSSHBeside returns a route over a new link to an sshd that stands for all machines of a route's site.
func startSSHBeside(t *testing.T, r route) route {
	t.Helper()
	r.link, r.isSSH = delay.New(t), true
	s := r.site
	login := s.sshd()
	_, port, _ := net.SplitHostPort(r.link.To("127.0.0.1:" + strings.Fields(login)[3]))
	login = "Port " + port + "\n" + login + " HostName 127.0.0.1\n StrictHostKeyChecking accept-new\n"
	s.write("cold", login)
	s.write("warm", login+" ControlMaster auto\n ControlPath "+s.dir+"/%n.ssh\n ControlPersist 10m\n")
	t.Cleanup(func() { r.sh.run("-c", `for c in *.ssh; do ssh -F warm -O exit "${c%.ssh}"; done`) })
	r.run("ssh -F warm m01 true")
	return r
}

func startRoutesOf(t *testing.T, binary string) [2]route {
	t.Helper()
	d := startDistantSite(t, binary)
	d.alice.hang = 20 * time.Minute
	d.alice.do("call m01 agent.inventory")
	sh := d.alice.shell()
	return [2]route{{link: d.operatorLink, site: d, sh: sh}, {link: d.agentLink, site: d, sh: sh}}
}

// A distantWork prepares itself on a route, and passes what counts to measure.
type distantWork func(r route, measure func(work func()))

// newShellWork has shell lines. In them, ROUND stands for a number that no other measurement has.
func (rs *routes) newShellWork(prepare, ours, theirs, check string) distantWork {
	return func(r route, measure func(func())) {
		rs.rounds++
		fill := strings.NewReplacer("ROUND", strconv.Itoa(rs.rounds)).Replace
		line := ours
		if r.isSSH {
			line = theirs
		}
		r.run("rm -rf from to; " + fill(prepare) + " && sync")
		measure(func() { r.run(fill(line)) })
		r.run(check)
	}
}

// cost is what some work took of a link.
type cost struct {
	roundTrips int
	bytes      int64
	took       time.Duration
}

// measure returns the medians of some rounds. Zero megabits mean no limit.
func (r route) measure(rounds int, megabits float64, try distantWork) cost {
	var roundTrips []int
	var bytes []int64
	var took []time.Duration
	for range budget.Rounds(rounds) {
		try(r, func(work func()) {
			counts := countOver(r.link, distance, megabits, func() { took = append(took, budget.Timed(work)) })
			roundTrips, bytes = append(roundTrips, counts.RoundTrips), append(bytes, counts.Up+counts.Down)
		})
	}
	return cost{budget.Median(roundTrips), budget.Median(bytes), budget.Median(took)}
}

// compareRoundTrips reports one row. The goals are those of the operator's link and of the agent's.
func (rs *routes) compareRoundTrips(work string, goals [2]int, peer string, try distantWork) {
	theirs := rs.ssh.measure(3, 0, try)
	var today, past, goal, ratio []string
	missed := ""
	for i := range goals {
		ours := rs.today[i].measure(3, 0, try)
		if ours.roundTrips > goals[i] {
			missed = ", missed"
		}
		today, goal = append(today, strconv.Itoa(ours.roundTrips)), append(goal, strconv.Itoa(goals[i]))
		past = append(past, strconv.Itoa(rs.past[i].measure(1, 0, try).roundTrips))
		ratio = append(ratio, fmt.Sprintf("%.2f", float64(ours.took)/float64(theirs.took)))
	}

	pair := func(cells []string) string { return strings.Join(cells, "; ") }
	budget.RoundTrips.Row(rs.t, work, pair(today), pair(goal)+missed, pair(past), peer, strconv.Itoa(theirs.roundTrips),
		pair(ratio))
}

// compareBytes reports the bytes on the busier of the two links, at 20 Mbit/s.
func (rs *routes) compareBytes(work string, goal int64, peer string, try distantWork) {
	const megabits = 20
	measureBusier := func(both [2]route) int64 {
		return max(both[0].measure(1, megabits, try).bytes, both[1].measure(1, megabits, try).bytes)
	}
	reportTraffic(rs.t, work, measureBusier(rs.today), goal, measureBusier(rs.past), peer,
		budget.FormatBytes(rs.ssh.measure(1, megabits, try).bytes))
}

func reportTraffic(t *testing.T, work string, today, goal, past int64, peer, theirs string) {
	limit := budget.FormatBytes(goal)
	if today > goal {
		limit += ", missed"
	}
	budget.Traffic.Row(t, work, budget.FormatBytes(today), limit, budget.FormatBytes(past), peer, theirs)
}

const (
	copyLine  = "dominion copy from m01:$PWD/to"
	fetchLine = "dominion fetch m01:$PWD/from to"
	// checkFetch compares the source with a fetched file, which rsync has put into the same place.
	checkFetch = "cmp from to/m01$PWD/from"
	rsyncFetch = warmRsync + "-aR --mkpath m01:$PWD/from to/m01"
)

func TestDistantCopy(t *testing.T) {
	rs := startRoutes(t)
	for _, c := range []struct {
		size  int64
		goals [2]int
	}{{budget.Size[int64](100e6, 1e6), [2]int{50, 50}}, {128e3, [2]int{6, 3}}} {
		rs.compareRoundTrips("`copy` of "+budget.FormatBytes(c.size), c.goals, "`scp`",
			rs.newShellWork(makeFileLine("from", c.size), copyLine, "scp -F warm from m01:$PWD/to", "cmp from to"))
	}

	for _, c := range []struct{ files, size int }{{budget.Size(40, 2), 300e3}, {budget.Size(2000, 20), 600}} {
		work := fmt.Sprintf("`copy` of %s files of %s", budget.FormatCount(c.files), budget.FormatBytes(int64(c.size)))
		prepare := fmt.Sprintf("mkdir from && head -c %d /dev/urandom | split -b %d -a 4 - from/", c.files*c.size, c.size)
		rs.compareRoundTrips(work, [2]int{20, 20}, "`rsync -a`",
			rs.newShellWork(prepare, copyLine, warmRsync+"-a from/ m01:$PWD/to", "diff -r from to"))
	}
}

func TestDistantOutput(t *testing.T) {
	rs, size := startRoutes(t), budget.Size[int64](30e6, 1e6)
	prepare := makeFileLine("from", size)
	rs.compareRoundTrips("`fetch` of "+budget.FormatBytes(size), [2]int{25, 25}, "`rsync -a`",
		rs.newShellWork(prepare, fetchLine, rsyncFetch, checkFetch))
	rs.compareRoundTrips("`run --raw`, "+budget.FormatBytes(size)+" of output", [2]int{25, 25}, "`ssh`",
		rs.newShellWork(prepare, "dominion run m01 --raw -- cat $PWD/from >to", "ssh -F warm m01 cat $PWD/from >to",
			"cmp from to"))
}

func TestDistantTerminal(t *testing.T) {
	rs := startRoutes(t)
	rs.compareRoundTrips("a terminal's first output", [2]int{7, 4}, "new `ssh`", func(r route, measure func(func())) {
		line := "dominion run -t m01 --shell -- 'echo hello; sleep 0.5'"
		if r.isSSH {
			line = "ssh -F cold -tt m01 'echo hello; sleep 0.5'"
		}
		r.run(line) // The first contact with a machine costs more.

		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", line)
		cmd.Env, cmd.Dir = r.sh.env, r.site.dir
		out, _ := cmd.StdoutPipe()
		measure(func() {
			noError(t, cmd.Start())
			for lines := bufio.NewScanner(out); !strings.HasPrefix(lines.Text(), "hello"); { // sshd may warn first.
				if !lines.Scan() {
					t.Fatalf("%s does not print hello: %v", line, lines.Err())
				}
			}
		})
		noError(t, cmd.Wait())
	})
}

func TestDistantTunnel(t *testing.T) {
	rs := startRoutes(t)
	port := tcpServer(t, func(c *net.TCPConn) { // It answers a size with as many random bytes.
		var size int64
		if _, err := fmt.Fscanln(c, &size); err == nil {
			_, _ = io.CopyN(c, newNoise(), size)
		}
	})

	addresses := map[*delay.Link]string{rs.ssh.link: freeport.Address(t, "tcp")}
	rs.ssh.run("ssh -F warm -O forward -L " + addresses[rs.ssh.link] + ":127.0.0.1:" + port + " m01")
	for _, both := range [][2]route{rs.today, rs.past} {
		_, address := both[0].site.alice.forward("m01:" + port)
		addresses[both[0].link], addresses[both[1].link] = address, address
	}

	request := func(size int64) distantWork {
		return func(r route, measure func(func())) {
			requestBytes(t, addresses[r.link], 1).Close()
			time.Sleep(time.Second) // The connection before has ended by then.
			var conn net.Conn
			measure(func() { conn = requestBytes(t, addresses[r.link], size) })
			conn.Close()
		}
	}
	size := budget.Size[int64](30e6, 1e6)
	rs.compareRoundTrips("a request through `forward`", [2]int{5, 4}, "`ssh -L`", request(100))
	rs.compareRoundTrips(budget.FormatBytes(size)+" through `forward`", [2]int{25, 25}, "`ssh -L`", request(size))
}

// newNoise returns endless bytes that do not compress.
func newNoise() io.Reader { return rand.NewChaCha8([32]byte{}) }

func requestBytes(t *testing.T, address string, size int64) net.Conn {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
	noError(t, err)
	_, err = fmt.Fprintln(conn, size)
	noError(t, err)
	_, err = io.CopyN(io.Discard, conn, size)
	noError(t, err)
	return conn
}

// makeLogLine returns a shell line that writes a web server's log with random addresses, pages and sizes.
func makeLogLine(name string, size int64) string {
	const awk = `BEGIN { srand(ROUND); for (i = 0; ; i++) printf ` +
		`"10.0.%d.%d - - [31/Dec/2026:%02d:%02d:%02d +0000] \"GET /shop/item/%d HTTP/1.1\" 200 %d \"-\" \"%s\"\n", ` +
		`rand() * 4, rand() * 256, i / 36000, i / 600 % 60, i / 10 % 60, rand() * 1000, rand() * 10000, ` +
		`"Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0" }`
	return fmt.Sprintf("awk '%s' | head -c $((%d + ROUND)) >%s", awk, size, name)
}

func TestDistantBytes(t *testing.T) {
	rs, size := startRoutes(t), budget.Size[int64](20e6, 1e6)
	log, prepare := "a log of "+budget.FormatBytes(size), makeLogLine("from", size)
	rs.compareBytes("`copy` of "+log, size/5, "`rsync -z`",
		rs.newShellWork(prepare, copyLine, warmRsync+"-az from m01:$PWD/to", "cmp from to"))
	rs.compareBytes("`fetch` of it", size/5, "`rsync -z`", rs.newShellWork(prepare, fetchLine, rsyncFetch+" -z", checkFetch))
	rs.compareBytes("`fetch` of it, unchanged", size/100, "`rsync`",
		rs.newShellWork(prepare+" && "+fetchLine+" && touch -r from to/m01$PWD/from", fetchLine, rsyncFetch, checkFetch))
}

// Orders are timed on the slow link alone, and then while a copy or a fetch fills it.
func TestDistantOrderBesideACopy(t *testing.T) {
	d := startDistantSite(t, program.Today(t))
	sh := d.alice.shell()
	sh.run("-c", strings.ReplaceAll(makeFileLine("from", budget.Size[int64](15e6, 1e6)), "ROUND", "0")).exits(0)
	d.agentLink.Set(100*time.Millisecond, 10)
	order := func() time.Duration { return d.root.do("run m01 -- true").took }
	alone := budget.Repeat(5, order)

	for _, c := range [][2]string{{"copy", copyLine + " && rm to"}, {"fetch", fetchLine}} {
		transfer := sh.start("-c", c[1]+" && touch done."+c[0])
		var slowest time.Duration
		for !fleettest.Exists(d.dir + "/done." + c[0]) {
			slowest = max(slowest, order())
		}
		transfer.exits(0)
		what := fmt.Sprintf("extra time of the slowest order beside a `%s`, at 10 Mbit/s and 100 ms", c[0])
		budget.Transfers.ExtraTime(t, what, slowest, alone, 300*time.Millisecond)
	}
}

func TestScaleCopyToDistantMachines(t *testing.T) {
	machines, size := budget.Size(50, 2), budget.Size[int64](100e6, 1e6)
	s := startSite(t, program.Today(t), 0)
	s.config = s.write("minion.yaml", "inventory_skip: [updates]")
	daemons := []*daemon{s.overlord}
	for i := range machines { // Each has a link and a working folder of its own.
		name, link := fmt.Sprintf("m%02d", i+1), delay.New(t)
		link.Set(distance, 0)
		daemons = append(daemons, s.startAgentInRoom(name, link.To(s.address)))
	}
	s.await(machines)

	sh := s.login("alice").shell()
	sh.hang = 20 * time.Minute
	sh.run("-c", strings.ReplaceAll(makeFileLine("from", size), "ROUND", "0")).exits(0)
	budget.ResetPeakMemory(t)
	run := sh.run("-c", fmt.Sprintf("exec dominion copy from 'm*:/proc/self/cwd/to' --yes-count %d", machines)).exits(0)
	sh.run("-c", "for room in *.room; do cmp from $room/to || exit; done").exits(0)

	peak := run.cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10
	for _, d := range daemons {
		peak = max(peak, memory(t, d.pid(), "VmHWM"))
	}
	what := fmt.Sprintf("`copy` of %s to %d machines at 50 ms", budget.FormatBytes(size), machines)
	budget.Transfers.Time(t, what+" (once)", run.took, budget.NoGoal)
	budget.Transfers.Bytes(t, "memory of the largest process in it", peak, 300e6)
}

// startAgentInRoom starts an agent for which /proc/self/cwd is the new folder NAME.room.
func (s *site) startAgentInRoom(name, overlord string) *daemon {
	return s.process(name, "sh", "-c", `mkdir "$0.room" && cd "$0.room" && exec "$@"`, name, s.binary, "minion",
		"--state", s.dir+"/"+name, "--name", name, "--config", s.config, "--pin", s.pin, "--overlord", overlord)
}

// The operator's link limits clush, so one round is enough. Its copies go to one path, since they share one sshd.
func TestBenchBesideClushCopy(t *testing.T) {
	needPrograms(t, "clush", "scp")
	machines, size := budget.Size(10, 2), budget.Size[int64](100e6, 1e6)
	ours := startRoutesOf(t, program.Today(t))[0]
	s, theirs := ours.site, startSSHBeside(t, ours)
	s.config = s.write("minion.yaml", "inventory_skip: [updates]")
	for i := range machines {
		s.startAgentInRoom(fmt.Sprint("mc", i), s.address)
	}
	s.await(machines + 1)
	clush := fmt.Sprintf("clush -S -w 'mc[0-%d]' -o '-F warm' ", machines-1)
	theirs.run(clush + "true") // This opens the connections.

	rs, prepare := &routes{t: t}, makeFileLine("from", size)
	took := ours.measure(1, 100, rs.newShellWork(prepare, "dominion copy from 'mc*:/proc/self/cwd/to'", "",
		"for room in *.room; do cmp from $room/to || exit; done")).took
	other := theirs.measure(1, 100, rs.newShellWork(prepare, "", clush+"--copy from --dest $PWD/to", "cmp from to"))
	work := fmt.Sprintf("`copy` of %s to %d machines over 50 ms, 100 Mbit/s", budget.FormatBytes(size), machines)
	budget.Peers.Compare(t, work, took, "`clush --copy`", other.took, 0.2)
}

func TestBenchUnchangedStep(t *testing.T) {
	needPrograms(t, "rsync")
	ours, files := startRoutesOf(t, program.Today(t))[1], budget.Size(500, 50)
	file, tree := prepareUnchangedStep(ours.site.site, files)
	work := (&routes{t: t}).newShellWork("true", "dominion steps "+file+" m01",
		warmRsync+"-ac "+tree+"/ m01:"+tree+".copy", "diff -r "+tree+" "+tree+".copy")

	what := fmt.Sprintf("round trips of a step with %d unchanged files, on the agent's link", files)
	budget.Transfers.Number(t, what, float64(ours.measure(1, 0, work).roundTrips), 5)
	theirs := startSSHBeside(t, ours).measure(1, 0, work)
	budget.Transfers.Number(t, "round trips of `rsync -ac` for them", float64(theirs.roundTrips), budget.NoGoal)
}
