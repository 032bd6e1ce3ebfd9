package standbyhosts

import (
	"net/http"
	"slices"
	"testing"
)

func TestHostsRememberEachOther(t *testing.T) {
	t.Parallel()
	h := freshHost(t)
	h.Config.Address = "dc1a"
	heard := http.Header{headerHosts: {"dc1b:7,no address,dc1a:7"}}
	openAddressBook(h.Host, memoryListener(nil)).learn(heard)
	b := openAddressBook(h.Host, memoryListener(nil))
	if got, want := b.all(b.own()), []string{"dc1a:7", "dc1b:7"}; !slices.Equal(got, want) {
		t.Errorf("after a restart the hosts are %q; want %q", got, want)
	}

	h.block(fileHosts)
	if b.learn(heard); h.log.has("cannot save") {
		t.Error("the file is written although nothing is new")
	}
	b.learn(http.Header{headerHosts: {"dc1c:7"}})
	if got := b.all(b.own()); len(got) != 3 || !h.log.has("cannot save the addresses of the other hosts") {
		t.Errorf("with a file that cannot be written the hosts are %q; want three, and a warning", got)
	}
}

func TestNodeGetsEveryWayToItsOverlord(t *testing.T) {
	t.Parallel()
	const reached, shared = "192.0.2.1:7", "postgres://db/dominion"
	for name, c := range map[string]struct {
		store, address, heard string
		want                  []string
	}{
		"one host":                {"", "dc1", "", []string{reached}},
		"a standby":               {shared, "", "dc2:7", []string{reached, "dc2:7"}},
		"hosts behind a balancer": {shared, "front:443", "front:443", []string{reached, "front:443"}},
		"the configured address":  {shared, reached, "dc2:7", []string{reached, "dc2:7"}},
	} {
		h := freshHost(t)
		h.Config.Store, h.Config.Address = c.store, c.address
		h.Addresses = openAddressBook(h.Host, memoryListener(nil))
		h.Addresses.learn(http.Header{headerHosts: {c.heard}})
		if got := h.ListForNode(reached); !slices.Equal(got, c.want) {
			t.Errorf("%s: ListForNode(%s) = %q; want %q", name, reached, got, c.want)
		}
	}
}
