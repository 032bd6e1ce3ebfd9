package certs

import (
	"slices"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// sweep fails each statement of a request by root in turn, and returns the answer that it gives in the end.
func sweep[In, Out any](o *site, h handler[In, Out], in *In) (out *Out) {
	o.t.Helper()
	o.faults.Sweep(o.t, "overlord/lifecycle/", func() (err error) {
		out, err = ask(o.asRoot(), h, in)
		return err
	})
	if out == nil {
		o.t.FailNow()
	}
	return out
}

func (o *site) newRequest(identity string) []byte {
	o.t.Helper()
	key, err := pki.NewKey()
	must(o.t, err)
	csr, err := pki.NewRequest(o.identity(identity), key)
	must(o.t, err)
	return csr
}

func TestWaitingMachinesAreListedSignedAndRejected(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		for _, name := range []string{"web1", "web2", "db1"} {
			request := enrol.Request{CSR: o.newRequest("minion/" + name), Role: "minion"}
			must(t, errorOf(o.Registrar.Request(t.Context(), request)))
		}
		o.enrol("operator/alice")
		if got := sweep(o, o.SignCert, &apipb.SignCertRequest{Name: "web1"}); len(got.Signed) != 1 {
			t.Errorf("SignCert = %v", got)
		}
		if got := sweep(o, o.RejectCert, &apipb.RejectCertRequest{Name: "web2"}); len(got.Rejected) != 1 {
			t.Errorf("RejectCert = %v", got)
		}
		got := sweep(o, o.Certs, &apipb.CertsRequest{Name: "web*"})
		if len(got.Certs) != 1 || got.Certs[0].Name != "web1" || len(got.Pending) != 1 || !got.Pending[0].Rejected {
			t.Errorf("Certs of web* = %v; want web1 signed and web2 rejected", got)
		}
		got = sweep(o, o.Certs, &apipb.CertsRequest{PendingOnly: true})
		if len(got.Certs) != 0 || len(got.Pending) != 2 {
			t.Errorf("pending requests = %v; want db1 and web2 alone", got)
		}
		if got := sweep(o, o.Operators, &apipb.OperatorsRequest{}); len(got.Operators) != 1 {
			t.Errorf("Operators = %v; want alice", got)
		}
	})
}

func TestTokensAreListedUntilTheyAreRevoked(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		first := sweep(o, o.CreateToken, &apipb.CreateTokenRequest{Name: "web*", Networks: []string{"10.0.0.0/8"}}).Info
		time.Sleep(time.Second)
		second := sweep(o, o.AddOperator, &apipb.AddOperatorRequest{Name: "bob"}).Info
		earlier, err := o.TokensUsableAt(t.Context(), time.Now())
		if err != nil || len(earlier) != 1 || !slices.Equal(earlier[0].Networks, []string{"10.0.0.0/8"}) {
			t.Errorf("TokensUsableAt = %v, %v; want the first", earlier, err)
		}
		sweep(o, o.RevokeToken, &apipb.RevokeTokenRequest{Id: first.Id})
		if got := sweep(o, o.Tokens, &apipb.TokensRequest{}).Tokens; len(got) != 1 || got[0].Id != second.Id {
			t.Errorf("Tokens = %v; want %v", got, second)
		}
	})
}

// A right to admit machines must not let its holder take any identity.
func TestEachChangeNeedsItsOwnRight(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		coretest.WriteFile(t, o.Core, statedir.Policy,
			"- {operators: carol, methods: cert.sign, targets: '*'}\n"+
				"- {operators: carol, methods: token.create, targets: '*'}\n")
		must(t, o.Access.LoadPolicy())
		ctx := caller.With(t.Context(), caller.Caller{Identity: o.identity("operator/carol")})
		must(t, errorOf(ask(ctx, o.CreateToken, &apipb.CreateTokenRequest{Name: "web1"})))
		forOverlord := &apipb.CreateTokenRequest{Name: "dc1", Role: "overlord"}
		for _, tt := range []struct {
			lacks string
			err   error
		}{
			{"operator.add", errorOf(ask(ctx, o.SignCert, &apipb.SignCertRequest{Name: "operator/eve"}))},
			{"overlord.add", errorOf(ask(ctx, o.SignCert, &apipb.SignCertRequest{Name: "overlord/dc1"}))},
			{"overlord.add", errorOf(ask(ctx, o.CreateToken, forOverlord))},
			{"operator.add", errorOf(ask(ctx, o.AddOperator, &apipb.AddOperatorRequest{Name: "eve"}))},
			{"cert.reject", errorOf(ask(ctx, o.RejectCert, &apipb.RejectCertRequest{Name: "web1"}))},
			{"cert.revoke", errorOf(ask(ctx, o.RevokeCert, &revocation{Name: "web1"}))},
			{"token.revoke", errorOf(ask(ctx, o.RevokeToken, &apipb.RevokeTokenRequest{Id: "12345678"}))},
		} {
			wantError(t, tt.err, call.Denied, "may not call "+tt.lacks)
		}
	})
}

func TestMistakesInRequestsAreNamed(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		ctx, network := o.asRoot(), &apipb.CreateTokenRequest{Name: "web1", Networks: []string{"10/8"}}
		for text, err := range map[string]error{
			"":                              errorOf(ask(ctx, o.Certs, &apipb.CertsRequest{Name: "web["})),
			`"10/8" is not a valid network`: errorOf(ask(ctx, o.CreateToken, network)),
			"renewed automatically":         errorOf(ask(ctx, o.RenewOperator, &apipb.RenewOperatorRequest{})),
			`"a b" of role "minion"`:        errorOf(ask(ctx, o.RevokeCert, &revocation{Name: "a b"})),
			`of role "king"`:                errorOf(ask(ctx, o.RevokeCert, &revocation{Name: "a", Role: "king"})),
		} {
			wantError(t, err, call.Invalid, text)
		}
	})
}

// The policy and the audit log would take that operator for root on the overlord's host.
func TestNoOperatorMayBeNamedRoot(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		for _, err := range []error{
			errorOf(ask(o.asRoot(), o.AddOperator, &apipb.AddOperatorRequest{Name: "Root"})),
			errorOf(ask(o.asRoot(), o.SignCert, &apipb.SignCertRequest{Name: "operator/root"})),
		} {
			wantError(t, err, call.Conflict, "choose another name")
		}
	})
}

func TestOperatorRenewsOnlyTheOwnCertificate(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		alice := caller.Caller{Identity: o.identity("operator/alice"), Cert: o.enrol("operator/alice").Leaf}
		time.Sleep(time.Second)
		renew := func(identity string) (*apipb.RenewOperatorResponse, error) {
			request := &apipb.RenewOperatorRequest{Csr: o.newRequest(identity)}
			return ask(caller.With(t.Context(), alice), o.RenewOperator, request)
		}
		wantError(t, errorOf(renew("operator/bob")), call.Denied, "operator/bob")
		if got, err := renew("operator/alice"); err != nil || len(got.Chain) != 2 {
			t.Errorf("RenewOperator = %v, %v; want a certificate and the root", got, err)
		}
	})
}
