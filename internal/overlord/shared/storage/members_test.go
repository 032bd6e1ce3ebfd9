package storage_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// What is read of changed names alone is what the whole store says.
func TestMembersAreReadAgain(t *testing.T) {
	t.Parallel()
	o := coretest.Open(t)
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 150 {
		id := fmt.Sprintf("%s/m%d", []string{"minion", "overlord"}[random.IntN(2)], random.IntN(10))
		reason := []string{"", "", "stolen", pki.Replaced}[random.IntN(4)]
		coretest.PutCert(t, o, id, fmt.Sprint(i), time.Duration(random.IntN(200)-100)*time.Hour, time.Duration(random.IntN(200))*time.Hour, reason)
		if i%3 > 0 {
			continue
		}
		got, err := o.Storage.Members(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		want, err := storage.ReadMembers(o.Storage, t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(serialsOf(want), serialsOf(got)); d != "" {
			t.Fatalf("after %d changes (-want +got):\n%s", i+1, d)
		}
	}
}

func serialsOf(all map[string]enrol.Cert) map[string]string {
	out := make(map[string]string)
	for n := range maps.Keys(all) {
		out[n] = all[n].Serial
	}
	return out
}
