package pki_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/internal/trust/pki"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func unknownExtension(c *x509.Certificate) {
	c.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 999, 1}, Critical: true, Value: []byte{5, 0}}}
}

// asRoot gives a certificate the name and the constraints of the fleet's root, and then applies more.
func (f *fleet) asRoot(more func(*x509.Certificate)) func(*x509.Certificate) {
	return func(c *x509.Certificate) {
		c.IsCA, c.MaxPathLen, c.KeyUsage, c.Subject = true, 1, x509.KeyUsageCertSign, f.root.Cert.Subject
		if more != nil {
			more(c)
		}
	}
}

func TestOnlyASoundRootIsTrusted(t *testing.T) {
	t.Parallel()
	f, other := newFleet(t), newFleet(t)
	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	must(t, err)
	own := f.root.Key.Public()
	for words, root := range map[string]*x509.Certificate{
		"is not a root's":            forge(t, f.root, own, f.asRoot(func(c *x509.Certificate) { c.MaxPathLen = 2 })),
		"not ECDSA on P-256":         forge(t, f.root, p384.Public(), f.asRoot(nil)),
		"unknown critical extension": forge(t, f.root, own, f.asRoot(unknownExtension)),
		"not signed by itself":       forge(t, other.root, own, f.asRoot(nil)),
	} {
		wantError(t, "NewTrust", errorOf(pki.NewTrust(root)), pki.ErrUntrusted, words)
		pinned, err := pki.TrustPin(pki.Pin(root))
		must(t, err)
		chain := []*x509.Certificate{leaf(t, f.root, pki.Overlord, "dc1"), root}
		wantError(t, "Verify by a pin", errorOf(pinned.Verify(chain, now)), pki.ErrUntrusted, words)
	}
}

func TestRefusedChainSaysWhoseItIs(t *testing.T) {
	t.Parallel()
	f, other := newFleet(t), newFleet(t)
	for words, chain := range map[string][][]byte{
		"the root of overlord/dc1 is not":        raw(leaf(t, other.root, pki.Overlord, "dc1"), other.root.Cert),
		`the root of "dominion issuing dc1" is`:  raw(other.issuing.Cert, other.root.Cert),
		"operator/bob: x509: certificate signed": raw(leaf(t, other.root, pki.Operator, "bob")),
	} {
		wantError(t, "VerifyRaw", errorOf(f.trust.VerifyRaw(chain, now)), pki.ErrUntrusted, words)
	}
}

func TestUnreadableKeySaysWhatIsWrong(t *testing.T) {
	t.Parallel()
	key, err := pki.MarshalKey(newKey(t))
	must(t, err)
	for words, text := range map[string][]byte{
		"bytes (the limit is":          append(key, bytes.Repeat([]byte("\n"), 4<<10)...),
		"the PKCS#8 data is malformed": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte{1}}),
	} {
		wantError(t, "ParseKey", errorOf(pki.ParseKey(text)), pki.ErrKey, words)
		wantError(t, "ParseLogKey", errorOf(pki.ParseLogKey(text)), pki.ErrKey, words)
	}
	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	must(t, err)
	key, err = pki.MarshalKey(p384)
	must(t, err)
	wantError(t, "a key on P-384", errorOf(pki.ParseKey(key)), pki.ErrKey, "P-256")
}

func TestOversizedInputIsRefusedUnread(t *testing.T) {
	t.Parallel()
	root, huge := newFleet(t).root.Cert, make([]byte, pki.MaxStatement+1)
	for what, err := range map[string]error{
		"certificates":      errorOf(pki.ParseCerts(huge)),
		"a chain":           errorOf(pki.ParseChain([][]byte{huge[:pki.MaxCert+1]})),
		"a name":            errorOf(pki.NameHash(huge)),
		"a revocation list": errorOf(pki.ParseRevocations(root, huge[:pki.MaxRevocations+1])),
		"a statement":       errorOf(pki.OpenStatement(root, pki.LogKeyPrefix, huge)),
	} {
		words := "bytes (the limit is"
		if what == "a chain" {
			words = "more than"
		}
		wantError(t, what, err, nil, words)
	}
}

func TestMistypedInputGetsAdvice(t *testing.T) {
	t.Parallel()
	pin := pki.Pin(newFleet(t).root.Cert)
	wantError(t, "a pasted pin", pki.CheckPin(pin+"\u200b"), pki.ErrPin, "contains an invisible character")
	wantError(t, "a bare name", errorOf(pki.ParseIdentity("alice")), pki.ErrIdentity, "expected ROLE/NAME")
}

func TestRefusedRequestSaysWhatToChange(t *testing.T) {
	t.Parallel()
	key := newKey(t)
	extension := func(r *x509.CertificateRequest) {
		r.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 15}, Value: []byte{3, 2, 1, 6}}}
	}
	for words, der := range map[string][]byte{
		"the request has no URI":           request(t, key, nil),
		"asks for the extension 2.5.29.15": request(t, key, extension, "dominion://minion/web1"),
		// In lower case the Kelvin sign is a k, which would make the name valid.
		"\u212a": request(t, key, nil, "dominion://minion/%E2%84%AA"),
	} {
		wantError(t, "ParseRequest", errorOf(pki.ParseRequest(der)), pki.ErrRequest, words)
	}
}

func TestRefusedGrantNamesItsFaultyPart(t *testing.T) {
	t.Parallel()
	f, a := newFleet(t), newAsking(t, "dc2")
	id := pki.Identity{Role: pki.Overlord, Name: "dc2"}
	cert, err := f.root.Sign(pki.Template{Identity: id, PublicKey: a.key.Public()}, now)
	must(t, err)
	ca, err := f.root.NewIssuing("dc2", a.issuing.Public(), now)
	must(t, err)
	odd := forge(t, f.root, a.issuing.Public(), func(c *x509.Certificate) {
		c.IsCA, c.MaxPathLenZero, c.KeyUsage = true, true, x509.KeyUsageCertSign
		c.PermittedURIDomains, c.PermittedDNSDomainsCritical = []string{"minion"}, true
		unknownExtension(c)
	})
	noCSR, noIssuing := a.req, a.req
	noCSR.CSR, noIssuing.IssuingCSR = nil, nil
	shortLog, err := pki.NewOverlordRequest("dc2", a.key, a.issuing, a.log[1:], "log")
	must(t, err)
	for _, tt := range []struct {
		req   pki.OverlordRequest
		chain [][]byte
		ca    *x509.Certificate
		words string
	}{
		{noCSR, raw(cert), ca, "not trusted: bad certificate request: asn1"},
		{noIssuing, raw(cert), ca, "issuing CA: bad certificate request"},
		{shortLog, raw(cert), ca, "log key has an invalid length (31 bytes)"},
		{a.req, nil, ca, "a chain of 0 certificates"},
		{a.req, raw(cert), odd, "the issuing CA has an unknown critical extension"},
		{a.req, raw(cert), ca, "log key: bad signed statement: the signature"},
	} {
		_, err := tt.req.VerifyGrant(f.trust, tt.chain, tt.ca.Raw, nil, now)
		wantError(t, "VerifyGrant", err, pki.ErrUntrusted, tt.words)
	}
}

func TestSignedNoiseIsNoStatement(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	root := f.root.Cert
	sign := func(prefix string, m proto.Message, behind string) []byte {
		body, err := proto.Marshal(m)
		must(t, err)
		signed, err := pki.SignStatement(f.root, prefix, append(body, behind...))
		must(t, err)
		return signed
	}
	log := &fleetpb.LogKey{LogId: "log", Overlord: "dc1", PublicKey: make([]byte, ed25519.PublicKeySize)}
	edwards := forge(t, f.root, ed25519.PublicKey(log.PublicKey), nil)
	for what, err := range map[string]error{
		"a log key":      errorOf(pki.OpenLogKey(root, sign(pki.LogKeyPrefix, log, "\xff"))),
		"a recovery":     errorOf(pki.OpenRecovery(root, sign(pki.RecoveryPrefix, recovery(), "\xff"))),
		"another prefix": errorOf(pki.OpenRecovery(root, sign(pki.LogKeyPrefix, recovery(), ""))),
		"another key":    errorOf(pki.OpenRecovery(edwards, sign(pki.RecoveryPrefix, recovery(), ""))),
	} {
		wantError(t, what, err, pki.ErrStatement, "")
	}
	early := sign(pki.RevokedPrefix, &fleetpb.RevocationList{IssuedAtMs: -1}, "")
	wantError(t, "a list", errorOf(pki.ParseRevocations(root, early)), pki.ErrRevocations, "the issue time is "+
		"negative (-1 ms)")

	req, err := pki.NewRecoverRequest("dc1", recovery(), "alice", "", f.root.Key)
	must(t, err)
	req.Recovery = append(req.Recovery, 0xff)
	must(t, req.Sign(f.root.Key))
	wantError(t, "a request", errorOf(req.Check(root.PublicKey)), pki.ErrRequest, "recovery: ")
}

// der encodes a value of less than 128 bytes.
func der(tag byte, parts ...[]byte) []byte {
	content := slices.Concat(parts...)
	return append([]byte{tag, byte(len(content))}, content...)
}

func TestMalformedNameHasNoHash(t *testing.T) {
	t.Parallel()
	cn := []byte{6, 3, 0x55, 4, 3}
	name := func(value ...byte) []byte { return der(0x30, der(0x31, der(0x30, cn, value))) }
	for _, tt := range []struct {
		name  []byte
		words string
	}{
		{[]byte{0x30, 4}, "truncated"},
		{name(12, 9, 'a'), "truncated"},
		{der(0x30, der(0x31, der(0x31, cn, der(12)))), "an attribute is not an ASN.1 sequence"},
		{name(12, 1, 0xff), "not valid UTF-8"},
		{name(30, 2, 0xd8, 0), "an incomplete character"},
		{name(28, 3, 0, 0, 0), "an incomplete character"},
		{name(28, 4, 0, 0x11, 0, 0), "an invalid character"},
	} {
		wantError(t, "NameHash", errorOf(pki.NameHash(tt.name)), pki.ErrName, tt.words)
	}
	// A value of another class is no text, though it has the tag of one.
	upper, errUpper := pki.NameHash(name(0x80|12, 1, 'A'))
	lower, errLower := pki.NameHash(name(0x80|12, 1, 'a'))
	if errUpper != nil || errLower != nil || upper == lower {
		t.Errorf("the hashes are %x, %v and %x, %v; want two", upper, errUpper, lower, errLower)
	}
}

func TestLongOverlordNameStaysOutOfTheCommonName(t *testing.T) {
	t.Parallel()
	ca, err := newFleet(t).root.NewIssuing(strings.Repeat("a", 60), newKey(t).Public(), now)
	must(t, err)
	if got := ca.Subject.CommonName; got != "dominion issuing" {
		t.Errorf("the common name is %q", got)
	}
}

func TestCertificateWithoutLifeIsRenewedAtOnce(t *testing.T) {
	t.Parallel()
	cert := &x509.Certificate{NotBefore: now.Add(-pki.Backdate), NotAfter: now}
	if got := pki.SpreadAt(cert); !got.Equal(now) {
		t.Errorf("SpreadAt = %s; want %s", got, now)
	}
}
