package sharedrules

import (
	"context"
	"strconv"
	"strings"

	"dominion/call"
)

var errDeleted = call.Errorf(call.Denied, "they were deleted after the restored backup")

// revokedDetail begins what the audit log says of rules whose signer was revoked.
const revokedDetail = "ended, since "

// RedoDeletion keeps a group's rules out of force if a lost audit record with this detail has deleted them all, or has
// revoked their signer. After any other change the machines keep their newer version by themselves.
func (k *Keeper) RedoDeletion(ctx context.Context, actor, group, detail string) error {
	number, left, _ := strings.Cut(strings.TrimPrefix(detail, "serial "), "; ")
	serial, _ := strconv.ParseUint(number, 10, 64) // Zero is older than any version.

	k.mu.Lock()
	defer k.mu.Unlock()
	d := k.own[group]
	if strings.HasPrefix(left, revokedDetail) && len(d.Rules) > 0 && d.Serial == serial && !d.revoked {
		d.revoked = true // The signer's certificate may be too old for the revocation list.
		return k.saveLocked(ctx, d, actor)
	}
	if left != "" || len(d.Rules) == 0 || d.Serial >= serial {
		return nil
	}
	d.deleted = true
	return k.saveLocked(ctx, d, actor)
}
