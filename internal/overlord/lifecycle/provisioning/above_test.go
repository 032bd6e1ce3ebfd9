package provisioning

import (
	"context"
	"fmt"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/provision"
)

// Who asks for names that he made up does not keep others from the kernel that was there.
func TestStrangersAskAbove(t *testing.T) {
	t.Parallel()
	life, end := context.WithCancel(t.Context())
	end() // nobody is asked
	o := &Service{Core: &core.Core{Life: life}}
	defer o.Background.Wait()
	a := newParentFiles(o)
	a.known["boot/kernel"] = &aboveReply{ready: make(chan struct{}), until: time.Now().Add(-time.Second), remote: &provision.Remote{}}
	var err error
	for i := 0; i < 2*strangerBurst && err == nil; i++ {
		_, err = a.find(fmt.Sprintf("vnfs/none%d/kernel", i), 0, true)
	}
	if call.CodeOf(err) != call.Busy {
		t.Fatalf("strangers ask for as much as they like: %v", err)
	}
	f, err := a.find("boot/kernel", 0, true)
	if err != nil {
		t.Fatalf("the kernel: %v", err)
	}
	<-f.ready
}
