// Package testingarea is the area that has the tests of whole fleets and of the repository, and the helpers that
// tests of several areas share. The product imports none of it. A test of one package belongs beside that package.
//
// # Tiers
//
// make test has the same tests as go test ./..., and writes only to the checkout, the temporary folder and Go's
// caches. As root, a few of its tables also try files of another owner. Outside Linux it runs only the tests that
// need no daemon. If 8 GB of memory are free, the temporary folder is in memory: root mounts one, and other users get
// one in /dev/shm unless they set TMPDIR.
//
// The other tiers install Debian packages (tools/setup.sh), with DHCP servers, PostgreSQL, Apache, nginx and sshd
// among them. Setup starts and enables none, and leaves existing services as they were. After Ctrl-C, an installation
// that has begun finishes first. The first run also downloads a kernel and axe-core, and makes Debian systems with
// debootstrap; they stay in ~/.cache/dominion.
//
// Each system test has its own process. One runs on each core, and more begin only while cores are idle. Heavy tests,
// with a large fleet, a machine or a browser, are limited to one for each core. A system test that only ran out of
// time is repeated once, alone; the summary shows REPEATED with its first failure. A wrong result is never repeated.
// The summary also names each skipped test, such as that of VLANs on a kernel without them. With CI=true, only a
// system test may skip, and only for what setup cannot provide: its reason says "this kernel" or "this machine".
// .test/TARGET.json has all output of a run, and .test/test-system.cpu the CPU time of each test and of building the
// tests.
//
// make night runs both tiers and then its parts. make night-parts lists them, and make night-boot runs one. A part
// may take 25 minutes; internal/testing/repotest/runner/plan.go divides the tests. The night uses the race detector
// for nearly all unit tests. It adds Debian 13, dnf5, the rpm, lintian, the packages for arm64 and macOS, and the
// signed repositories. make night-distributions has SELinux, fapolicyd, needrestart, the container image
// and an arm64 agent. The night works on disk, a tenth of which must be free, or overlords cache no large files.
//
//   - make night-checks: govulncheck with the Go that go.mod names; portable tests must compile for macOS
//   - make night-partners: repeats tests with conda-forge's newest PostgreSQL, Python, ansible-core and OpenSSH, and
//     validates the Kubernetes manifests; it needs micromamba, and installs into /var/cache/dominion-partners
//   - make night-promises: enforces the times that tests promise; run the first two tiers before it
//   - make night-fuzz: a seventh of the fuzz tests for 15 minutes, by the weekday or FUZZDAY=0 to 6
//
// make boots, years, soak and fuzz take from a quarter of an hour to three hours each.
//
// make quick uses Go's test cache: it skips each package whose tests have passed in an earlier make quick, unless
// their code or a file that they read has changed. Go does not see what a test's child processes read, so make test
// and CI run everything.
//
// Go fetches the toolchain that go.mod names; GOTOOLCHAIN=local keeps yours, and make warns if that is older. Raise
// that line when a release of Go fixes a vulnerability. make release and make night-checks always use that toolchain.
//
// # The host's directories
//
// A test must pass on a host that runs Dominion, Func or Perceus, and must not disturb them. So each default path, such
// as /etc/dominion/hooks.d, has a prefix that only tests set: Root in the Config of a daemon and in cli.Program, and
// package hostroot for the client. Packages fleettest and coretest, the command scripts and simtest set it. They also
// turn off the agents' inventories, which would read the host's accounts and packages. A test that builds its own
// Config does both itself.
//
// # What a test costs
//
// Compiling and linking take nearly half of the CPU time of make test. A package with tests is compiled a second
// time and linked, which takes about five seconds if it imports the overlord's core.
//
// A new store begins as a copy of a migrated one: see package templatetest. A long random test plays a few rounds in
// make test, and the others at night: see night.Or.
//
// # Timeouts
//
// No test may fail because the machine is slow: a clock only stops what hangs, or is far over a promise. Begin the
// message of such a failure with wait.TimedOut. Go does not tell t.Log from t.Error, so a test with any other message
// is not repeated, unless the runner knows that message.
//
// A test of a timeout in real processes has to wait for it. Choose one of several seconds, so that healthy machines
// answer in time.
//
// # The manual
//
// TestManual fails if a command prints something else than its page shows, apart from ids, times, sizes and versions.
// The guides that boot a machine need DOMINION_NIGHT=1.
package testingarea
