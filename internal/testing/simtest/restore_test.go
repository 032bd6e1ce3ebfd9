package simtest

import (
	"os"
)

// restore restores the site's backup.
func (s *site) restore(flags ...string) *command {
	s.t.Helper()
	return s.root.try("restore backup.tar.gz --config "+s.path("restored.yaml"), flags...)
}

// restoreInPlace loses the overlord, and starts it from its backup.
func (s *site) restoreInPlace() {
	s.t.Helper()
	s.Kill()
	noError(s.t, os.RemoveAll(s.State))
	s.restore().exits(0)
	s.Up()
}

// snapshotOverlord copies the state of the running overlord. revert kills it, starts the copy, and waits for the hold.
func (s *site) snapshotOverlord() (revert func()) {
	s.t.Helper()
	connected := s.status().Connected
	putBack := s.Host.Snapshot()

	return func() {
		s.t.Helper()
		s.Kill()
		putBack()
		s.Up()
		s.root.sees("recover", "restored")
		s.Until("the machines are back", func() bool { return s.status().Connected >= connected }) // More may come.
	}
}

// prepareHold copies the state of the stopped overlord. revert puts all but the mark back, and waits for the hold.
func (s *site) prepareHold(peers int) (revert func()) {
	s.t.Helper()
	s.Down()
	putBack := s.Host.Snapshot()
	s.Up()
	s.Await(peers)

	return func() {
		s.t.Helper()
		s.Down()
		mark, err := os.ReadFile(s.path("overlord/store.mark"))
		noError(s.t, err)
		putBack()
		s.write("overlord/store.mark", string(mark))
		s.Up()
		s.root.sees("status", "RESTORE").exits(3)
		s.Await(peers)
	}
}
