package siterecords

import (
	"cmp"
	"context"
	"encoding/json"
	"path"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/sys/retry"
	"dominion/internal/wire/session"
)

// vouchers has the pauses between the questions to machines that have not vouched for a site. Its task owns it.
type vouchers map[string]*voucherTries

type voucherTries struct {
	backoff retry.Backoff
	next    time.Time
}

// askForVouchers has each machine that a second branch reports sign for that.
func (k *Keeper) askForVouchers(ctx context.Context) {
	var due []directory.Machine
	waiting := make(vouchers)
	for _, m := range k.Directory.Last().ListUnproven() {
		tries := cmp.Or(k.vouchers[m.Path()], &voucherTries{backoff: retry.Backoff{First: time.Second, Most: pollPause}})
		waiting[m.Path()] = tries
		if !time.Now().Before(tries.next) && len(due) < subquery.Width {
			tries.next = time.Now().Add(tries.backoff.Next())
			due = append(due, m)
		}
	}
	k.vouchers = waiting
	if len(due) == 0 {
		return
	}

	subquery.AskEach(ctx, askTime, slices.Values(due), func(ctx context.Context, m directory.Machine) {
		v, err := k.askForVoucher(ctx, session.VouchArgs{Path: strings.Split(m.Path(), "/")})
		if err == nil && v.IsSignedBy(m.Key, path.Base(m.Via), m.Name) {
			k.Directory.NoteProven(m)
		}
	})
}

func (k *Keeper) askForVoucher(ctx context.Context, in session.VouchArgs) (v session.Voucher, err error) {
	hop, rest := in.Path[0], in.Path[1:]
	if len(rest) == 0 {
		err = subquery.Ask(ctx, k.Core, hop, session.MethodVouch, struct{}{}, &v)
		return v, err
	}
	answer, err := subquery.AskHop(ctx, k.Core, hop, session.MethodVouchBelow, session.VouchArgs{Path: rest})
	if err == nil {
		err = json.Unmarshal(answer, &v)
	}
	return v, err
}

// relayVouch answers session.vouchbelow.
func (k *Keeper) relayVouch(ctx context.Context, _ *session.Session, in session.VouchArgs) (session.Voucher, error) {
	if len(in.Path) == 0 || subquery.CheckDepth(len(in.Path)-1) != nil {
		return session.Voucher{}, call.Errorf(call.Invalid, "the path of the machine is empty or too long")
	}
	return subquery.Relay(ctx, in.Path[0], in, k.askForVoucher)
}
