package funccmd

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"

	oldmodules "dominion/internal/func/funcd/modules"
	"dominion/internal/minion"
	"dominion/internal/modules/hosted"
	"dominion/internal/text/lazyregexp"
)

// This file predicts from their text which of a site's modules the agent will not load. It runs none of them.

// standardLibrary has the modules of Python 3.11 that later versions have kept.
const standardLibrary = `__future__ abc argparse array ast asyncio atexit base64 bdb binascii bisect builtins bz2
	cProfile calendar cmath cmd code codecs codeop collections colorsys compileall concurrent configparser
	contextlib contextvars copy copyreg csv ctypes curses dataclasses datetime dbm decimal difflib dis doctest email
	encodings enum errno faulthandler fcntl filecmp fileinput fnmatch fractions ftplib functools gc getopt getpass
	gettext glob graphlib grp gzip hashlib heapq hmac html http imaplib importlib inspect io ipaddress itertools
	json keyword linecache locale logging lzma mailbox marshal math mimetypes mmap modulefinder multiprocessing
	netrc numbers operator optparse os pathlib pdb pickle pickletools pkgutil platform plistlib poplib posix
	posixpath pprint profile pstats pty pwd py_compile pyclbr pydoc pyexpat queue quopri random re readline reprlib
	resource rlcompleter runpy sched secrets select selectors shelve shlex shutil signal site smtplib socket
	socketserver sqlite3 ssl stat statistics string stringprep struct subprocess symtable sys sysconfig syslog
	tabnanny tarfile tempfile termios textwrap threading time timeit token tokenize tomllib trace traceback
	tracemalloc tty types typing unicodedata unittest urllib uuid venv warnings wave weakref webbrowser wsgiref xml
	xmlrpc zipapp zipfile zipimport zlib zoneinfo`

// hostLibrary has the modules of our Python package, and the short names of func/minion/host/loader.py.
const hostLibrary = `certmaster certmaster.commonconfig certmaster.config certmaster.utils func func.CommonErrors
	func.commonconfig func.config func.forkbomb func.jobthing func.logger func.minion func.minion.codes
	func.minion.facts func.minion.facts.overlord_query func.minion.facts.query func.minion.facts.query_utils
	func.minion.func_arg func.minion.sub_process func.overlord func.overlord.client func.overlord.delegation_tools
	func.overlord.groups func.overlord.inventory func.overlord.mapper func.overlord.scripts func.overlord.transmit
	func.utils codes func_arg sub_process`

// python2Library has the commonest modules that only Python 2 had.
const python2Library = `BaseHTTPServer ConfigParser Queue SimpleXMLRPCServer SocketServer StringIO cPickle cStringIO
	commands exceptions httplib md5 popen2 sets sha thread urllib2 urlparse xmlrpclib`

var (
	// python2 matches the commonest code that only Python 2 runs.
	python2 = lazyregexp.New(`(?m)^[ \t]*(((if|else|elif|for|try|except)\b[^#"'\n]*:[ \t]*)?print[ \t]+[^ \t(=]|` +
		`except[ \t]+([\w.]+|\([^)]*\))[ \t]*,|raise[ \t]+[\w.]+[ \t]*,|[^#"'\n]*[(,=][ \t]*0[1-7][0-7]{2}\b|` +
		`def[ \t]+\w+\(([\w \t]*,[ \t]*)*\(|reload\(|[^#"'\n]*(<>|\x60|\b\d+L\b|\basync[ \t]*=)|` +
		`from[ \t]+(urllib|string|itertools)[ \t]+import\b.*\b(urlopen|urlencode|quote|join|split|izip|imap|ifilter)\b)`)
	// subprocessImport matches an import of subprocess, but not sub_process under that name.
	subprocessImport = lazyregexp.New(
		`(?m)^[ \t]*(try:[ \t]*)?(from[ \t]+|import[ \t]+([\w. \t]+,[ \t]*)*)subprocess\b`)
	hasKey          = lazyregexp.New(`\.has_key\(`)
	longString      = lazyregexp.New(`(?s)""".*?"""|'''.*?'''`)
	importStatement = lazyregexp.New(
		`(?m)^([ \t]*)(?:from[ \t]+([\w.]+)[ \t]+)?import[ \t]+(\([^)]*|(?:[\w., \t*]|\\\r?\n)+)`)
	methodLine = lazyregexp.New(`(?m)^[ \t]+def[ \t]+(\w+)\(self\b`)
)

// moduleVerdict is the prediction for one Python file.
type moduleVerdict struct {
	failure string   // failure says why the file will not load, or is empty.
	advice  string   // advice names what may go wrong besides.
	needs   []string // needs has the site's files that it imports while it loads.
}

// judgeModules returns the verdict on each Python file, by its name.
func judgeModules(files []oldModuleFile) map[string]moduleVerdict {
	j := newModuleJudge(files)
	verdicts := make(map[string]moduleVerdict)
	for _, f := range files {
		if f.what == "module" {
			verdicts[f.name] = j.judgeFile(f.name, f.text)
		}
	}
	for hasSpread := true; hasSpread; {
		hasSpread = false
		for name, v := range verdicts {
			i := slices.IndexFunc(v.needs, func(other string) bool { return verdicts[other].failure != "" })
			if v.failure == "" && i >= 0 {
				v.failure = "it imports " + v.needs[i] + ", which will not load"
				verdicts[name] = v
				hasSpread = true
			}
		}
	}
	return verdicts
}

type moduleJudge struct {
	files   map[string]string // files has the site's files by their Python names, such as shop.till.
	builtIn map[string]bool   // builtIn has the modules of Func that have wrappers, and the agent's own methods.
}

func newModuleJudge(files []oldModuleFile) moduleJudge {
	j := moduleJudge{files: make(map[string]string), builtIn: make(map[string]bool)}
	for _, f := range files {
		j.files[derivePythonName(f.name)] = f.name
	}
	for _, m := range oldmodules.All(nil) {
		j.builtIn[m.Name] = true
	}
	for _, m := range minion.Modules(nil, nil) {
		for _, method := range m.Methods {
			j.builtIn[m.Name+"."+method.Name()] = true
		}
	}
	return j
}

func derivePythonName(file string) string {
	return strings.ReplaceAll(strings.TrimSuffix(strings.TrimSuffix(file, ".py"), "/__init__"), "/", ".")
}

func hasWord(list, word string) bool { return slices.Contains(strings.Fields(list), word) }

func (j moduleJudge) judgeFile(file string, text []byte) (v moduleVerdict) {
	text = longString().ReplaceAllFunc(text, func(s []byte) []byte {
		return append([]byte(`""`), bytes.Repeat([]byte("\n"), bytes.Count(s, []byte("\n")))...)
	})
	var failures, advice []string
	note := func(list *[]string, match []int, what string) {
		if match != nil && len(*list) < maxModuleNotes {
			*list = append(*list, fmt.Sprintf("line %d %s", 1+bytes.Count(text[:match[0]], []byte("\n")), what))
		}
	}
	note(&failures, python2().FindIndex(text), "looks like Python 2: convert it with 2to3")
	note(&advice, hasKey().FindIndex(text), "looks like Python 2: convert it with 2to3")
	if !bytes.Contains(text, []byte("dominion_text")) {
		note(&advice, subprocessImport().FindIndex(text),
			"imports subprocess, whose pipes return bytes in Python 3: use sub_process.Popen to get strings")
	}
	for _, at := range methodLine().FindAllSubmatchIndex(text, -1) {
		name := derivePythonName(file) + "." + string(text[at[2]:at[3]])
		if j.builtIn[name] && hosted.MentionsFunc(text) {
			note(&failures, at, "defines "+name+", which is a built-in method: rename it")
		}
	}

	for _, at := range importStatement().FindAllIndex(text, -1) {
		parts := importStatement().FindStringSubmatch(string(text[at[0]:at[1]]))
		isGuarded := parts[1] != "" // It is in a function, or behind try or if.
		for _, name := range j.listImported(parts[2], parts[3]) {
			own, problem, isCertain := j.resolveImport(file, name)
			switch {
			case own != "" && !isGuarded:
				v.needs = append(v.needs, own)
			case isCertain && !isGuarded:
				note(&failures, at, "imports "+name+", "+problem)
			case problem != "":
				note(&advice, at, "imports "+name+", "+problem)
			}
		}
	}
	if parent := path.Dir(strings.TrimSuffix(file, "/__init__.py")); parent != "." {
		v.needs = append(v.needs, parent+"/__init__.py")
	}
	v.failure = strings.Join(failures, "; ")
	v.advice = strings.Join(advice, "; ")
	return v
}

const maxModuleNotes = 10

// listImported returns the modules of a statement "from FROM import NAMES". from is empty in a plain import.
func (j moduleJudge) listImported(from, names string) (modules []string) {
	const packages = "certmaster func func.minion func.minion.facts func.minion.modules func.overlord modules ."
	own := j.files[strings.TrimPrefix(from, "func.minion.modules.")]
	if from != "" && !hasWord(packages, from) {
		modules = []string{from}
		if !strings.HasSuffix(own, "/__init__.py") {
			return modules
		}
	}
	for item := range strings.SplitSeq(names, ",") {
		words := strings.Fields(strings.Trim(item, "(\\ \t\r\n*"))
		if len(words) == 0 || words[0][0] == '#' {
			continue
		}
		name := strings.TrimLeft(from+"."+words[0], ".")
		if own == "" || j.files[strings.TrimPrefix(name, "func.minion.modules.")] != "" {
			modules = append(modules, name)
		}
	}
	return modules
}

// resolveImport finds a module as the host does. It returns the site's file, or the problem, or neither.
func (j moduleJudge) resolveImport(file, name string) (own, problem string, isCertain bool) {
	first, _, _ := strings.Cut(name, ".")
	if hasWord(standardLibrary, first) || hasWord(hostLibrary, name) {
		return "", "", false
	}
	short := strings.TrimLeft(strings.TrimPrefix(strings.TrimPrefix(name, "func.minion."), "modules."), ".")
	for dir := file; dir != "."; {
		dir = path.Dir(dir)
		if own := j.files[derivePythonName(path.Join(dir, short))]; own != "" && own != file {
			return own, "", false
		}
	}

	isStock := hasWord(stockModules, strings.ReplaceAll(short, ".", "/")) || hasWord(stockModules, short+"/__init__")
	switch {
	case j.builtIn[short] && !strings.Contains(short, "."), name == "func.minion.modules", name == "modules":
		return "", "", false
	case hasWord(python2Library, first):
		return "", "which only Python 2 has: convert it with 2to3", true
	case isStock, hasWord("func certmaster modules", first):
		return "", "a part of Func that Dominion lacks", true
	}
	return "", "which the machines must have for Python 3", false
}
