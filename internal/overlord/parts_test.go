package overlord

import (
	"testing"

	"dominion/internal/overlord/shared/core"
)

func TestRosterHasExactlyOneGuard(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	var others core.PartList
	for _, part := range o.AllParts {
		if part.Roster == nil {
			others = append(others, part)
		}
	}
	if guards := len(o.AllParts) - len(others); guards != 1 || o.AllParts.Roster() != o.rosters {
		t.Errorf("%d parts guard the roster; want only the keeper of rosters", guards)
	}

	defer func() {
		if recover() == nil {
			t.Error("an overlord without that part skips the check")
		}
	}()
	others.Roster()
}
