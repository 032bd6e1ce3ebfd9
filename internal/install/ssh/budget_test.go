//go:build bench && system

package ssh_test

import (
	"fmt"
	"testing"
	"time"

	"dominion/internal/fleettest/budget"
)

// 100 machines are installed within a minute, although three of them refuse, hang or lack sudo.
func TestBudgetsInstall(t *testing.T) {
	const machines, refuses, hangs, noSudo = 100, 17, 50, 83
	s := newSite(t)
	inventory := "[web]\n"
	for n := 1; n <= machines; n++ {
		switch n {
		case refuses:
		case hangs:
			s.hang(n)
		case noSudo:
			s.add(n, withoutSudo)
		default:
			s.add(n, "")
		}
		inventory += fmt.Sprintf("web%03d ansible_host=%s ansible_user=%s\n", n, address(n), []string{"root", "admin", "careful"}[n%3])
	}
	s.write("hosts.ini", inventory)
	began := time.Now()
	s.run(3, "dominion install --inventory hosts.ini --sudo-password-file password", "(97): installed",
		"web017: unreachable: the ssh connection is refused", "web050: unreachable: no ssh login within 20s", "web083: failed: sudo is not installed")
	took := time.Since(began)
	s.run(0, "dominion ping @web", "(97): alive")
	budget.CheckTime(t, "dominion install on 100 machines", took.Seconds(), 60, 0, "s")
}
