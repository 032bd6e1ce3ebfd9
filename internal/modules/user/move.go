package user

import (
	"os"
	"path/filepath"

	"dominion/call"
	"dominion/internal/modules/account"
)

// usermod changes the account before it moves the home, so after an interruption the account looks finished. While a
// move is under way, a link beside the new home points to the old one.

func (m machine) locateMoveMark(home string) string {
	home = filepath.Clean(m.Root + home)
	return filepath.Join(filepath.Dir(home), "."+filepath.Base(home)+".dominion-move")
}

// beginMove marks the move of a home, if there is one.
func (m machine) beginMove(u account.User, in ModifyIn) (finish func()) {
	if !in.MoveHome || in.Home == "" || in.Home == u.Home {
		return func() {}
	}
	mark := m.locateMoveMark(in.Home)
	finish = func() { _ = os.Remove(mark) } // A mark means nothing once the old home is gone.
	finish()
	_ = os.Symlink(u.Home, mark) // usermod reports a directory that cannot be written.
	return finish
}

// checkEarlierMove fails if the account has its new home, and the move of its files was interrupted.
func (m machine) checkEarlierMove(u account.User, in ModifyIn) error {
	if !in.MoveHome || in.Home != u.Home {
		return nil
	}
	old, _ := os.Readlink(m.locateMoveMark(u.Home)) // Usually there is none.
	if _, err := os.Lstat(m.Root + old); old == "" || err != nil {
		return nil //nolint:nilerr // Nothing is left to move.
	}
	return call.Errorf(call.Failed, "an earlier move to %s was interrupted, and %s may have files that it lacks; "+
		"finish it with: cp -a %[2]s/. %[1]s && rm -r %[2]s", u.Home, old)
}
