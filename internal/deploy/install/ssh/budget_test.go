//go:build bench && system

package ssh_test

import (
	"fmt"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/budget"
)

// Each machine has its own sshd. Three of them refuse, hang or lack sudo.
func TestScaleInstall(t *testing.T) {
	machines := budget.Size(100, 6)
	refuses, hangs, noSudo := machines/6, machines/2, machines*5/6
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
		user := []string{"root", "admin", "careful"}[n%3]
		inventory += fmt.Sprintf("web%03d ansible_host=%s ansible_user=%s\n", n, address(n), user)
	}
	s.write("hosts.ini", inventory)
	began := time.Now()
	s.run(3, "dominion install --inventory hosts.ini --sudo-password-file password",
		fmt.Sprintf("(%d): installed", machines-3),
		fmt.Sprintf("web%03d: unreachable: the ssh connection was refused", refuses),
		fmt.Sprintf("web%03d: unreachable: the ssh login did not complete within 20s", hangs),
		fmt.Sprintf("web%03d: failed: sudo is not installed", noSudo))
	took := time.Since(began)
	s.run(0, "dominion ping @web", fmt.Sprintf("(%d): alive", machines-3))
	what := fmt.Sprintf("`install` on %d machines, of which three fail (once)", machines)
	budget.Provisioning.Time(t, what, took, time.Minute)
}
