package sharedrules

import (
	"context"
	"strconv"
	"strings"

	"dominion/call"
)

var errDeleted = call.Errorf(call.Denied, "they were deleted after the restored backup")

// RedoDeletion keeps a group's rules out of force if a lost audit record with this detail has deleted them all. After
// any other change the machines keep their newer version by themselves.
func (k *Keeper) RedoDeletion(ctx context.Context, actor, group, detail string) error {
	number, left, _ := strings.Cut(strings.TrimPrefix(detail, "serial "), "; ")
	serial, _ := strconv.ParseUint(number, 10, 64) // Zero is older than any version.

	k.mu.Lock()
	defer k.mu.Unlock()
	d := k.own[group]
	if left != "" || len(d.Rules) == 0 || d.Serial >= serial {
		return nil
	}
	d.deleted = true
	return k.saveLocked(ctx, d, actor)
}
