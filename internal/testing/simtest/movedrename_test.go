package simtest

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMovedMachineCanBeRenamed(t *testing.T) {
	for name, leave := range map[string]func(f *siteLife){
		"the old site is no longer configured": func(f *siteLife) {
			f.move("web4", f.west, f.east)
			f.west.root.do("machines remove web4")
		},
		"the old site is revoked": func(f *siteLife) {
			f.restartAt("web4", f.west, f.east)
			f.bubble.Settle()
			f.root.ends(3, "machines rename web4 web9").tells("several overlords")
			f.root.do("machines remove west --yes")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, top *site) {
				f := startSiteLife(top)
				top.root.do("schedule remove tick")
				leave(f)
				f.bubble.Settle()

				top.root.do("machines rename web4 web9")
				f.bubble.Settle()
				top.root.do("ping web9")
				certs, err := os.ReadDir(filepath.Join(f.agents["web4"].State, "certs"))
				if err != nil || len(certs) != 1 {
					t.Errorf("the certificates are %v, %v; want only the new one", certs, err)
				}
			})
		})
	}
}
