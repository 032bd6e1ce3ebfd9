package repotest

import (
	"go/parser"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// areas are the folders of internal. Each imports only those before it.
var areas = []string{
	"text", "sys", "machine", "trust", "wire", "work", "deploy", "modules", "func", "provision", "minion", "store",
	"overlord", "front", "cli", "testing",
}

// overlordFolders group the overlord's packages. Each imports only those before it, and the daemon joins them.
var overlordFolders = []string{
	"shared", "permissions", "targeting", "monitoring", "orders", "lifecycle", "server", "overlordtest",
}

// boundaries are stricter than the order of the areas. Each name includes the packages below it.
var boundaries = []struct{ of, only, never, why string }{
	{of: "confd", only: "confd", why: "it stands alone"},
	{of: "call", only: "api golang.org/x/mod/sumdb/tlog google.golang.org/protobuf", why: "everything imports it"},
	{of: "blob", only: "call sys/retry text/plainjson", why: "users' programs link it"},
	{of: "func/xmlrpc", only: "text/lazyregexp", why: "it is only a codec"},
	{
		of: "provision/nodescript", only: "sys/fileop sys/linux text/shellword mvdan.cc/sh/v3/syntax",
		why: "it needs no daemon",
	},
	{
		of:    "audit delegation module target sys machine trust wire/cluster work modules func provision",
		never: "wire/session database/sql", why: "the daemons join logic to sessions and the store",
	},
	{of: "func", never: "wire/enrol", why: "the agent enrols"},
	{of: "store", never: "minion", why: "only the overlord has a store"},
	{of: "overlord/targeting/groupsource", never: "overlord store minion wire/session", why: "it only runs programs"},
	{of: "front", never: "github.com/spf13", why: "flags belong to the commands"},
	{
		of: "front/order front/document text/phrase", never: "github.com/spf13 golang.org/x/term os/signal front/ui",
		why: "every front end uses it, and not each has a terminal",
	},
}

// testedAlone lists the packages that even their tests keep apart from the daemons.
var testedAlone = strings.Fields(`audit delegation module target sys/hook machine/where trust/pki trust/policy
	wire/cluster wire/enrol wire/session work/job work/journal provision store`)

// locateInOrder returns the last area that a package may import, and the first that may import it.
func locateInOrder(pkg string) (reaches, usedFrom int) {
	first, _, _ := strings.Cut(pkg, "/")
	if i := slices.Index(areas, first); i >= 0 {
		return i, i
	}

	switch first {
	case "cmd":
		return slices.Index(areas, "cli"), len(areas)
	case "client":
		return slices.Index(areas, "work"), slices.Index(areas, "front")
	}
	return slices.Index(areas, "sys"), 0 // The other public packages are libraries for all.
}

// locateInOverlord returns the place of a package in the order of overlordFolders, or -1 if it is in none.
func locateInOverlord(pkg string) int {
	return slices.IndexFunc(overlordFolders, func(folder string) bool { return isWithin(pkg, "overlord/"+folder) })
}

func isWithin(pkg, folders string) bool {
	return slices.ContainsFunc(strings.Fields(folders), func(folder string) bool {
		return strings.HasPrefix(pkg+"/", folder+"/")
	})
}

// checkImport returns why a file must not import a package, or "".
func checkImport(file, importPath string) string {
	from := strings.TrimPrefix(path.Dir(file), "internal/")
	to, isOurs := strings.CutPrefix(importPath, "dominion/")
	to = strings.TrimPrefix(to, "internal/")

	if testOnly.MatchString(file) { // A test may start a whole fleet around its package.
		if isWithin(to, "cli") && !isWithin(from, "cli cmd testing/simtest") {
			return "other tests run the built program"
		}
		if slices.Contains(testedAlone, from) && isWithin(to, "minion overlord client") {
			return "these packages are tested without a daemon"
		}
		return ""
	}

	reaches, _ := locateInOrder(from)
	if _, usedFrom := locateInOrder(to); isOurs && usedFrom > reaches {
		return "that comes later in the order of areas"
	}

	if place := locateInOverlord(from); place >= 0 && isOurs && locateInOverlord(to) > place {
		return "that comes later in the order of the overlord's folders"
	}

	isStandard := !isOurs && !strings.Contains(importPath, ".")
	for _, b := range boundaries {
		if isWithin(from, b.of) && (isWithin(to, b.never) || b.only != "" && !isStandard && !isWithin(to, b.only)) {
			return b.why
		}
	}
	return ""
}

func TestImportsFollowTheOrderOfAreas(t *testing.T) {
	for file, f := range parse(t, top, parser.ImportsOnly) {
		for _, imp := range f.Imports {
			if why := checkImport(file, strings.Trim(imp.Path.Value, `"`)); why != "" {
				t.Errorf("%s must not import %s: %s", file, imp.Path.Value, why)
			}
		}
	}
}

// A rule about a folder that has moved guards nothing.
func TestImportRuleNamesRealFolders(t *testing.T) {
	for _, b := range boundaries {
		for name := range strings.FieldsSeq(b.of + " " + b.only + " " + b.never) {
			if strings.Contains(name, ".") || isWithin(name, "database os") {
				continue
			}
			if isWithin(name, strings.Join(areas, " ")) {
				name = "internal/" + name
			}
			if _, err := os.Stat(path.Join(top, name)); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestImportRuleRefuses(t *testing.T) {
	for _, tt := range []struct {
		file, pkg string
		want      bool
	}{
		{"internal/work/job/run.go", "dominion/internal/store", true},
		{"internal/work/job/run_test.go", "dominion/internal/overlord", true},
		{"internal/work/job/run.go", "dominion/call", false},
		{"internal/wire/session/read.go", "dominion/internal/work/journal", true},
		{"internal/modules/file/edit.go", "dominion/internal/store", true},
		{"internal/overlord/overlord.go", "dominion/internal/cli/nodes", true},
		{"internal/overlord/orders/jobs/api.go", "dominion/internal/overlord/lifecycle/certs", true},
		{"internal/overlord/lifecycle/certs/certs.go", "dominion/internal/overlord/orders/jobs", false},
		{"internal/overlord/parts.go", "dominion/internal/overlord/server/overview", false},
		{"internal/cli/nodes/node.go", "dominion/internal/cli", false},
		{"internal/front/order/send.go", "github.com/spf13/cobra", true},
		{"internal/front/order/send.go", "dominion/internal/front/ui", true},
		{"internal/front/document/job.go", "golang.org/x/term", true},
		{"internal/front/order/send.go", "dominion/client", false},
		{"confd/query.go", "dominion/call", true},
		{"confd/query.go", "golang.org/x/sync/errgroup", true},
		{"confd/query.go", "net/netip", false},
		{"internal/work/steps/run.go", "dominion/internal/modules/copy", true},
		{"internal/overlord/orders/jobs/api.go", "dominion/client", true},
		{"client/conn.go", "dominion/internal/modules/command", true},
		{"target/parse.go", "dominion/internal/trust/pki", true},
		{"cmd/dominion/main.go", "dominion/internal/testing/fleettest", true},
	} {
		if why := checkImport(tt.file, tt.pkg); (why != "") != tt.want {
			t.Errorf("checkImport(%s, %s) = %q; want a refusal: %t", tt.file, tt.pkg, why, tt.want)
		}
	}
}
