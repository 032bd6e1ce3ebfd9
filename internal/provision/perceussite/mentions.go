package perceussite

import (
	"bytes"
	"slices"
	"strings"

	"dominion/internal/provision/nodescript"
	"dominion/internal/text/lazyregexp"
)

// statedirWord stands for the state directory at the start of a path.
const statedirWord = "$STATEDIR"

// mentions is what the text of a script refers to. It cannot tell the lines that run on the master from those that
// are printed for the node.
type mentions struct {
	interpreter string
	variables   []string
	paths       []string // These are absolute or begin with $STATEDIR, and may have further variables.
	included    []string // These are the paths that the shell reads with "." or "source".
	downloads   []string // These are the top folders of the paths that nodes fetch.
	programs    []string // These are the names of the programs whose output the script uses.
	usesRootfs  bool     // usesRootfs reports whether it names the unpacked root file system of a capsule.
	usesPerl    bool     // usesPerl reports whether it loads the Perl modules of Perceus.
}

var (
	interpreterLine = lazyregexp.New(`^#!\s*(\S+)`)
	commentOrQuote  = lazyregexp.New(`(?m)^\s*#.*|["']`)
	// variableUse matches a variable of the environment in shell, Perl or Python, once the quotes are gone.
	variableUse = lazyregexp.New(`(?:\$\{?|ENV\{|(?:environ|getenv)(?:\.get)?[\[(])([A-Z]+)\b`)
	// bracedUse matches the spellings of a variable in Perl and shell that have braces.
	bracedUse   = lazyregexp.New(`\$(?:ENV)?\{(\w+)\}`)
	scriptWord  = lazyregexp.New(`>|[\w/$.*][\w/$.*+@{}-]*`)
	downloadUse = lazyregexp.New(`(?:\bgetfile +/*|http://\$\{?VNFSMASTER\}?/+(?:perceus/+)?)([\w.-]+)/`)
	programUse  = lazyregexp.New("[^\\\\](?:\\$\\(|`) *([a-z][\\w.-]*)[ )`]")
	rootfsUse   = lazyregexp.New(`vnfs/\S+/rootfs\b`)
	// lookupUse matches the ways to read a file without its path. The groups are in the order of lookedUp.
	lookupUse = lazyregexp.New(`\b(getpw(?:ent|nam|uid|all)|getent +passwd)\b|\b(getgr(?:ent|nam|gid|all)|` +
		`getent +group)\b|\b(gethostby(?:name|addr)|getent +a?hosts)\b`)
	homeUse  = lazyregexp.New(`(?:~root|~|\$HOME)/`)
	lookedUp = []string{"/etc/passwd", "/etc/group", "/etc/hosts"}
)

func (m mentions) uses(variable string) bool { return slices.Contains(m.variables, variable) }

// findMentions reads a script in any language.
func findMentions(script []byte) mentions {
	if bytes.IndexByte(script, 0) >= 0 { // It is a compiled program.
		return mentions{}
	}
	m := mentions{interpreter: DefaultShell}
	if line := interpreterLine().FindSubmatch(script); line != nil {
		m.interpreter = string(line[1])
	}
	text := commentOrQuote().ReplaceAllString(string(script), "")
	m.usesPerl = strings.Contains(text, "Perceus::")
	for _, use := range variableUse().FindAllStringSubmatch(text, -1) {
		m.variables = append(m.variables, use[1])
	}
	for _, use := range downloadUse().FindAllStringSubmatch(text, -1) {
		if use[1] != "perceus" { // Otherwise a variable follows.
			m.downloads = append(m.downloads, use[1])
		}
	}
	for _, use := range programUse().FindAllStringSubmatch(text, -1) {
		m.programs = append(m.programs, use[1])
	}
	for _, use := range lookupUse().FindAllStringSubmatch(text, -1) {
		m.paths = append(m.paths, lookedUp[slices.Index(use[1:], use[0])])
	}
	m.usesRootfs = rootfsUse().MatchString(text)
	text = homeUse().ReplaceAllString(text, "/root/")

	text = bracedUse().ReplaceAllString(text, "$${$1}")
	text = strings.ReplaceAll(text, "${STATEDIR}", statedirWord+"/")
	previous := ""
	for _, word := range scriptWord().FindAllString(text, -1) {
		isOurs := strings.HasPrefix(word, statedirWord+"/") || strings.HasPrefix(word, nodescript.EtcDir)
		isRead := word[0] == '/' && previous != ">"
		if isOurs || isRead {
			m.paths = append(m.paths, word)
			if previous == "." || previous == "source" {
				m.included = append(m.included, word)
			}
		}
		previous = word
	}
	for _, list := range []*[]string{&m.variables, &m.paths, &m.included, &m.downloads, &m.programs} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	return m
}
