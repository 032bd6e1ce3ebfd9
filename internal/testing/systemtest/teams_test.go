//go:build system

package systemtest_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"dominion/internal/overlord/permissions/readrights"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/wire/stream"
)

// hiddenWord is in every name, label, fact and output of the team that ann is not in.
const hiddenWord = "zebra"

const teamsPolicy = `
- {team: web, members: ann}
- {teams: web, methods: "*,overlord.maintenance", read: "facts,jobs,outputs", targets: "*web*!web-zebra"}
- {operators: bob, methods: "*", read: "*", targets: "*zebra*"}
- {operators: auditor, read: "*", targets: "*"}
- {operators: clerk, read: jobs, targets: web1}
`

type twoTeams struct {
	*site
	low                  *site
	ann, auditor         *user
	mixed, foreign, open string // These are jobs. The first and the last are on the machines of both teams.
}

func newTwoTeams(t *testing.T) *twoTeams {
	f := &twoTeams{site: newSite(t, program.Today(t))}
	f.up("--autosign", "web*,zebra?", "--config", f.write("overlord.yaml",
		provisioning+"\npresence: {after: 1s}\npolicy: "+f.write("policy.yaml", teamsPolicy)))
	low, far := f.sub(f.site, "low"), f.sub(f.site, "zebras")
	f.low = low
	agents := make(map[string]*daemon)
	for name, at := range map[string]*site{
		"web1": f.site, "web2": f.site, "web-zebra": f.site, "zebra1": f.site, "zebra2": f.site, "zebra-waits": f.site,
		"low-web": low, "low-zebra": low, "zebras-1": far,
	} {
		agents[name] = at.minion(name)
	}
	f.ann, f.auditor = f.login("ann"), f.login("auditor")
	bob := f.login("bob")
	f.await(7)
	low.await(2)
	far.await(1)
	for _, line := range []string{
		"map build", "label set web? team=web", "label set zebra? team=zebra zebrakey=1", "group set zebragroup zebra?",
		"group set both web1,zebra1,low-zebra,zebra-gone", "group set live web*,zebra1 --dynamic", "token create --name zebra9",
		"node add 52:54:00:00:00:01 zebra8", "rule set @zebragroup zebrarule --when true", "rule set * all --when true",
		"schedule set mixed web1,zebra1 --every 300d -- true", "run web*!web-zebra -- true",
	} {
		f.root.do(line)
	}
	const ownName = `tr '\0' ' ' </proc/$PPID/cmdline | grep -o -e '--name [^ ]*' # zebra`
	f.mixed = f.root.do("run --delegate *,zebra-gone --async --comment zebra --shell --", ownName).word()
	f.foreign = bob.do("run zebra1 --async -- echo zebra").word()
	f.open = f.root.do("run web1,zebra1 --async --timeout 1h --shell --", ownName+"\nsleep 600").word()
	t.Cleanup(func() { f.root.run("job", "cancel", f.open) })
	f.root.run("run", "web1,web-zebra", "--canary", "1", "--", "false").exits(3)
	f.root.run("job", "watch", f.mixed)
	f.root.do("maintenance web-zebra --for 1h --reason zebra")
	agents["web2"].kill()
	agents["zebra2"].kill()
	far.overlord.kill()
	f.root.sees("events zebra2", "away")
	f.root.sees("events zebra1", "zebrarule")
	return f
}

func (f *twoTeams) wantHidden(what, answer string) {
	f.t.Helper()
	if at := strings.Index(strings.ToLower(answer), hiddenWord); at >= 0 {
		f.t.Errorf("%s shows the other team: %q", what, answer[max(0, at-150):min(len(answer), at+100)])
	}
}

func TestFleetTeamSeesNothingOfTheOther(t *testing.T) {
	t.Parallel()
	f := newTwoTeams(t)
	f.checkOwnPart()
	f.tryRoutes()
	f.tryConsole()
	f.tryCommands()

	f.ann.do("schedule set all *1 --every 300d -- true").prints("web1")
	f.low.overlord.kill()
	f.ann.sees("events --open", "its machines are unreachable")

	streams := []*command{
		f.auditor.start("audit", "list", "--follow", "--from", "0"), f.auditor.start("job", "watch", f.open),
	}
	streams[0].awaitPrints(hiddenWord)
	streams[1].awaitTells(hiddenWord)
	f.setPolicy(`- {operators: auditor, read: "*", targets: "web1"}`)
	f.root.do("call web1 test.ping")
	for _, c := range streams {
		c.exits(1).tells(`does not have the right "read`)
	}
}

// checkOwnPart keeps an overlord that answers nothing from passing.
func (f *twoTeams) checkOwnPart() {
	f.ann.do("minions --delegate").prints("web1", "web2", "low-web")
	f.ann.do("status").prints("2 connected of 3")
	f.ann.do("status --delegate=false").prints("1 connected of 2")
	f.ann.do("group list").prints("both", "web1")
	f.ann.do("events").prints("web2")
	f.ann.do("call --delegate @both,low-web test.ping -o json").account("low-web", "web1")
	f.ann.do("job results -o json", f.mixed).prints("--name low-web").account("low-web", "web1", "web2")
	f.ann.run("audit", "verify").exits(1).tells(`read: "*"`)
	clerk := f.login("clerk")
	clerk.do("job list -o json").prints(f.mixed)
	clerk.run("job", "watch", f.mixed).exits(1).tells(`"read: outputs" on web1`)
	clerk.run("minions", "--where", "true").exits(1).tells(`"read: facts" on web1`)
}

// fillRequest puts a word into the fields that choose something. With more, it also asks for all details.
func fillRequest(m protoreflect.Message, word, job string, more bool) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		is := func(names string) bool { return slices.Contains(strings.Fields(names), string(field.Name())) }
		switch {
		case field.IsList() && is("sections"):
			m.Mutable(field).List().Append(protoreflect.ValueOf("users"))
		case field.IsList() || field.IsMap():
		case field.Message() != nil:
			fillRequest(m.Mutable(field).Message(), word, job, more)
		case field.Kind() == protoreflect.BoolKind:
			m.Set(field, protoreflect.ValueOf(is("now") || more && is("delegate facts certs groups sources recent all")))
		case field.Kind() != protoreflect.StringKind:
		case is("job"):
			m.Set(field, protoreflect.ValueOf(job))
		case is("target name names machine machines members node"):
			m.Set(field, protoreflect.ValueOf(word))
		}
	}
}

// openAPI returns a function that makes a raw request as a user.
func (f *twoTeams) openAPI(u *user, name string) func(verb, path, kind string, body []byte) string {
	dir := u.home + "/.config/dominion/" + name
	cert, err := tls.LoadX509KeyPair(dir+"/cert.pem", dir+"/key.pem")
	noError(f.t, err)
	hc := &http.Client{Timeout: hang, Transport: &http.Transport{
		TLSClientConfig:   &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true},
		ForceAttemptHTTP2: true,
	}}
	f.t.Cleanup(hc.CloseIdleConnections)
	return func(verb, path, kind string, body []byte) string {
		req, _ := http.NewRequest(verb, "https://"+f.address+path, bytes.NewReader(body))
		req.Header.Set("Content-Type", kind)
		resp, err := hc.Do(req)
		noError(f.t, err)
		defer resp.Body.Close()
		answer, _ := io.ReadAll(resp.Body)
		return string(answer)
	}
}

func listProcedures() (all []protoreflect.MethodDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("dominion.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			for methods, k := file.Services().Get(i).Methods(), 0; k < methods.Len(); k++ {
				all = append(all, methods.Get(k))
			}
		}
		return true
	})
	return all
}

func (f *twoTeams) tryRoutes() {
	ann, auditor := f.openAPI(f.ann, "ann"), f.openAPI(f.auditor, "auditor")
	telling := make(map[string]bool)
	for _, p := range listProcedures() {
		path := fmt.Sprintf("/%s/%s", p.Parent().FullName(), p.Name())
		if _, _, decided := readrights.FindDecision(path); !decided {
			f.t.Errorf("%s has no decision in package readrights", path)
		}
		encode := func(word, job string, more bool) (_, _, kind string, body []byte) {
			m := dynamicpb.NewMessage(p.Input())
			fillRequest(m, word, job, more)
			if body, _ = proto.Marshal(m); !p.IsStreamingServer() {
				return "POST", path, "application/proto", body
			}
			return "POST", path, "application/connect+proto",
				append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(body))), body...)
		}
		for _, more := range []bool{false, true} {
			for word, job := range map[string]string{"": "", "*": f.mixed, "@both": f.foreign, "live": f.open, "mixed": ""} {
				f.wantHidden(path+" for "+word, ann(encode(word, job, more)))
				if !more && !telling[path] && strings.Contains(auditor(encode(word, job, more)), hiddenWord) {
					telling[path] = true
				}
			}
			// A guessed name must get the answer of one that does not exist. Only times may differ.
			right, wrong := ann(encode("zebra1", "", more)), ann(encode("zebra7", "", more))
			if asksNames := strings.Contains(right+wrong, hiddenWord); asksNames && len(right) != len(wrong) {
				f.t.Errorf("%s confirms a name:\n%q\n%q", path, right, wrong)
			}
		}
	}
	if len(telling) < 20 {
		f.t.Errorf("even the auditor sees the other team only in %v", telling)
	}
	var source []byte
	for _, pattern := range []string{"network.go", "*/*/part.go"} {
		files, _ := filepath.Glob("../../overlord/" + pattern)
		for _, file := range files {
			source = append(source, readFile(f.t, file)...)
		}
	}
	if plain := regexp.MustCompile(`mux\.Handle(Func)?\([^a]`).FindAll(source, -1); len(plain) != 8 {
		f.t.Errorf("%d routes are no generated service; give a new one a decision, and try it here", len(plain))
	}
	for _, path := range []string{
		stream.Path + f.open, serving.PathFiles + "sizes/1", "/metrics", "/undecided", "/roster/x",
	} {
		answer := ann("GET", path, "", nil)
		if f.wantHidden(path, answer); strings.Count(path, "/") == 1 && !strings.Contains(answer, "does not have "+
			"the right") {
			f.t.Errorf("%s answers %.200q", path, answer)
		}
	}
}

func (f *twoTeams) tryConsole() {
	console := f.ann.start("console", "--confirm", "page", "-o", "json")
	defer console.signal(syscall.SIGINT)
	console.awaitPrints("}")
	var door struct {
		Link string
		Port int
	}
	noError(f.t, json.Unmarshal(console.out.Bytes(), &door))
	jar, _ := cookiejar.New(nil)
	hc := &http.Client{Jar: jar, Transport: &http.Transport{DialContext: func(context.Context, string,
		string,
	) (net.Conn, error) {
		return net.Dial("tcp", fmt.Sprint("127.0.0.1:", door.Port))
	}}}
	site, entry, _ := strings.Cut(door.Link, "/enter")
	get := func(path string) string {
		resp, err := hc.Get(site + path)
		noError(f.t, err)
		defer resp.Body.Close()
		page, _ := io.ReadAll(resp.Body)
		f.wantHidden("the page "+path, string(page))
		return string(page)
	}
	get("/enter" + entry)
	for _, path := range []string{"/machines", "/machines/web1", "/map", "/jobs/" + f.mixed} {
		if page := get(path); !strings.Contains(page, "web") || strings.Contains(page, "does not have the right") {
			f.t.Errorf("the page %s is of no use: %s", path, page)
		}
	}
	source, _ := os.ReadFile("../../front/console/console.go")
	pages := regexp.MustCompile(`"(/[^"]*)": (?:c\.)?show`).FindAllStringSubmatch(string(source), -1)
	if len(pages) < 19 {
		f.t.Errorf("found only the pages %q", pages)
	}
	for _, page := range pages {
		for _, word := range []string{"low-web", "mixed", "9", f.mixed, f.foreign, f.open} {
			get(regexp.MustCompile(`{\w+}`).ReplaceAllString(strings.TrimSuffix(page[1], "{$}"), word))
		}
	}
}

// These commands work on the local host, or reach machines by other ways than the API. tryConsole has the console.
const localCommands = `backup boot completion confd config console demo help import install links login logout man
	minion nodescript overlord provisiond reload restore setup store version vnfs`

const remoteCommands = `alert audit call cert changes check cluster connect copy events fetch forward group inventory job
	label logs machines maintenance map mcp module modules move node operator pin ping policy recover rule run schedule script
	shell ssh-config status steps token upgrade watch whoami approve reject request roster`

// listCommands finds subcommands by their descriptions in the completion.
func (f *twoTeams) listCommands(parent string) (names []string) {
	completions := f.ann.do("__complete "+parent, "").out.String()
	f.wantHidden("the completion of "+parent, completions)
	for _, m := range regexp.MustCompile(`(?m)^([a-z-]+)\t[A-Z].*[^.\n]$`).FindAllStringSubmatch(completions, -1) {
		switch {
		case parent != "" || slices.Contains(strings.Fields(remoteCommands), m[1]):
			if names = append(names, parent+m[1]); strings.Count(parent, " ") < 2 {
				names = append(names, f.listCommands(parent+m[1]+" ")...)
			}
		case !slices.Contains(strings.Fields(localCommands), m[1]):
			f.t.Errorf("the command %s is in neither list", m[1])
		}
	}
	return names
}

func (f *twoTeams) tryCommands() {
	f.write("ping.yaml", "- call: test.ping\n")
	f.write("true.sh", "#!/bin/sh\n")
	lines := []string{
		"call * facts.all --delegate", "run @live -- true", "script * true.sh", "steps ping.yaml *",
		"fetch *:/etc/hostname got",
		"copy true.sh *:" + f.dir + "/copy", "schedule set mine * --every 300d -- true", "schedule show mixed",
		"group show live",
		"minions --delegate --facts", `minions --where labels.team=="zebr"`, "minions --delegate --where labels.zebrkey==''",
		"inventory * users --delegate", "changes * --delegate", "maintenance --list", "policy check ann * test.ping",
		"status --delegate", "ping * --delegate", "map show --svg", "job list --grep z", "job rerun " + f.mixed + " -- true",
		"job show " + f.foreign, "job show " + f.open, "__complete call @", "__complete minions --where labels.",
	}
	for _, id := range regexp.MustCompile(`[0-9a-f-]{36}`).FindAllString(f.root.do("job list -o json").out.String(), -1) {
		lines = append(lines, "job show "+id, "job results "+id)
	}
	for _, name := range f.listCommands("") {
		lines = append(lines, name, name+" *")
		if strings.HasPrefix(name, "job ") {
			lines = append(lines, name+" "+f.mixed)
		}
	}
	for _, line := range lines {
		c := f.ann.start(strings.Fields(line)...)
		late := time.AfterFunc(3*time.Second, func() { c.cmd.Process.Signal(syscall.SIGINT) }) // Some run for ever.
		<-c.done
		late.Stop()
		f.wantHidden("dominion "+line, c.out.String()+c.err.String())
	}
	f.t.Logf("tried %d command lines", len(lines))
}

func TestFleetTeamKeepsThePastOfARenamedMachine(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	ann, job := s.login("ann"), s.root.do("run m01 --async -- echo before").word()
	s.root.do("job watch", job)
	s.root.do("minions rename m01 m02")
	s.write("overlord/policy.yaml", `- {operators: ann, read: "*", targets: m02}`)
	s.root.do("reload")
	ann.do("job results", job).prints("before")
}
