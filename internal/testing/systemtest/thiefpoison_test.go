//go:build system

package systemtest_test

import (
	"encoding/json"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/wire/answer"
)

// The parts of the poison. The program "mark" only writes a file in the test's folder.
const (
	pathSyntax     = "../../../../poison"
	terminalSyntax = "\x1b]0;title\a\x1b[8;9m\u009b8m\u202e\rhidden"
	// A shell runs this without quotes and in both kinds of quotes. The comment keeps it from parsing the template.
	shellSyntax    = `$(mark)'$(mark)' #`
	templateSyntax = `{{lookup("pipe","mark")}}`
	lineSyntax     = "\nMatch exec mark\nmark\n"

	fullPoison = pathSyntax + terminalSyntax + shellSyntax + templateSyntax + lineSyntax
)

// rawOnTerminal matches the parts of the poison that a terminal would obey.
var rawOnTerminal = regexp.MustCompile("\x1b]0;title|title\a|\x1b\\[8;9m|\u009b|\u202e|\rhidden")

// A forgery says what the thief does to the answers. A field's name is like "Minion.name". Inside JSON it goes on with
// the keys, as in "Minion.facts/os", and "Minion.facts/*" is a new key. "Status fails" is an error of that RPC.
type forgery struct {
	name   string
	aimsAt func(field string) bool
	// isSubtle leaves out those parts of the poison for which the client would drop the value.
	isSubtle bool
	// fills also sets the fields that the overlord has left empty, and adds rows to each empty list.
	fills bool
	// omitsNumbers leaves the numbers and times of added rows at zero.
	omitsNumbers bool
}

// listForgeries returns the ways to forge many fields at once. The first one gets the most poison past the client.
func listForgeries() []forgery {
	isError := func(field string) bool { return strings.HasSuffix(field, " fails") }
	// A command that cannot read these stops before it shows anything.
	isStructure := regexp.MustCompile(`/(name|type|effect|pattern|default|min|max|enum|state|machines|\*)$|` +
		`^(RosterVersion|Evidence|SignedRules|Schedule\.document|CallRequest|ReadRequestFile)|` +
		`^ApprovalRequest\.(schedule|comment)`).MatchString
	isPreparation := regexp.MustCompile(`^(Status|Resolve|Modules|ReadRoster) `).MatchString
	return []forgery{
		{"free text in every row", func(f string) bool { return !isError(f) && !isStructure(f) }, true, true, false},
		{"free text", func(f string) bool { return !isError(f) && !isStructure(f) }, true, false, false},
		{"rows without numbers", func(f string) bool { return !isError(f) && !isStructure(f) }, true, true, true},
		{"bytes", func(f string) bool { return strings.Contains(f, "/") }, true, false, false},
		{"every field", func(f string) bool { return !isError(f) }, false, true, false},
		{"errors", func(f string) bool { return isError(f) && !isPreparation(f) }, false, false, false},
	}
}

func forgeOneField(field string) forgery {
	return forgery{field, func(f string) bool { return f == field }, false, true, false}
}

// A forger changes messages by reflection.
type forger struct {
	checker answer.Checker

	mu      sync.Mutex
	forgery forgery
	met     map[string]bool // met has the fields that the present forgery could have aimed at.
}

// use sets the forgery, and returns the fields that the one before has met.
func (f *forger) use(next forgery) (met []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	met = slices.Sorted(maps.Keys(f.met))
	f.forgery, f.met = next, map[string]bool{}
	return met
}

func (f *forger) fails(rpc string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.aimsAt(rpc + " fails")
}

// forge changes an answer. An invented one gets valid values in the fields that are not poisoned.
func (f *forger) forge(m proto.Message, isInvented bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forgeMessage(m.ProtoReflect(), isInvented, 0)
}

func (f *forger) aimsAt(field string) bool {
	f.met[field] = true
	return f.forgery.aimsAt != nil && f.forgery.aimsAt(field)
}

func nameOfField(field protoreflect.FieldDescriptor) string {
	return strings.TrimPrefix(string(field.FullName()), string(field.ParentFile().Package())+".")
}

func (f *forger) forgeMessage(m protoreflect.Message, isInvented bool, depth int) {
	const deepest = 4 // A message may contain its own type.
	for i := range m.Descriptor().Fields().Len() {
		field := m.Descriptor().Fields().Get(i)
		isNew := !m.Has(field)
		isExcluded := field.ContainingOneof() != nil && m.WhichOneof(field.ContainingOneof()) != nil
		if isNew && (isExcluded || depth > deepest || !f.forgery.fills && !isInvented) {
			continue
		}

		switch {
		case isNew && (field.Name() == "unknown" || isDelicate(field.Message())): // The command would stop at these.
		case isNew && field.Name() == "owners" && !f.forgery.omitsNumbers: // A site's machine ends most commands.
		case field.IsMap():
			f.forgeMap(m.Mutable(field).Map(), field)
		case field.IsList() && (field.Message() != nil || field.Kind() == protoreflect.StringKind):
			f.forgeList(m.Mutable(field).List(), field, depth)
		case field.Message() != nil:
			f.forgeMessage(m.Mutable(field).Message(), isNew, depth+1)
		case field.Kind() == protoreflect.StringKind:
			m.Set(field, protoreflect.ValueOfString(f.forgeString(field, m.Get(field).String(), isInvented)))
		case field.Kind() == protoreflect.BytesKind && !field.IsList() && !isNew:
			m.Set(field, protoreflect.ValueOfBytes(f.forgeBytes(nameOfField(field), m.Get(field).Bytes())))
		case isInvented && f.forgery.fills && !f.forgery.omitsNumbers && !field.IsList():
			setToOne(m, field)
		}
	}
	if record, ok := m.Interface().(*apipb.AuditRecord); ok {
		f.forgeNote(record)
	}
}

// isDelicate reports whether an invented message of this type would be unreadable, or contradict the rest.
func isDelicate(m protoreflect.MessageDescriptor) bool {
	names := []protoreflect.Name{"OfferedMethod", "CallRequest", "SignedRules", "Counts", "Pong"}
	return m != nil && slices.Contains(names, m.Name())
}

// setToOne makes a command show the texts that belong to a count, a code or a flag.
func setToOne(m protoreflect.Message, field protoreflect.FieldDescriptor) {
	ones := map[protoreflect.Kind]any{
		protoreflect.BoolKind:   true,
		protoreflect.Uint32Kind: uint32(1), protoreflect.Uint64Kind: uint64(1), protoreflect.Int64Kind: int64(1),
	}
	if field.Enum() != nil { // The last state is a final one.
		ones[protoreflect.EnumKind] = field.Enum().Values().Get(field.Enum().Values().Len() - 1).Number()
	}
	if one, ok := ones[field.Kind()]; ok && field.Name() != "more" { // A client would ask for the next page for ever.
		m.Set(field, protoreflect.ValueOf(one))
	}
}

func (f *forger) forgeList(list protoreflect.List, field protoreflect.FieldDescriptor, depth int) {
	isNew := list.Len() == 0
	if isNew {
		list.Append(list.NewElement())
	}
	for i := range list.Len() {
		if field.Message() != nil {
			f.forgeMessage(list.Get(i).Message(), isNew, depth+1)
		} else {
			list.Set(i, protoreflect.ValueOfString(f.forgeString(field, list.Get(i).String(), isNew)))
		}
	}
	if isNew && field.Message() != nil { // A flag can also hide a text.
		list.Append(protoreflect.ValueOfMessage(cloneWithoutFlags(list.Get(0).Message())))
	}
}

func cloneWithoutFlags(m protoreflect.Message) protoreflect.Message {
	clone := proto.Clone(m.Interface()).ProtoReflect()
	for field := range m.Range {
		if field.Kind() == protoreflect.BoolKind {
			clone.Clear(field)
		}
	}
	return clone
}

func (f *forger) forgeMap(m protoreflect.Map, field protoreflect.FieldDescriptor) {
	keys := []protoreflect.MapKey{protoreflect.ValueOfString("rack").MapKey()}
	for key := range m.Range {
		keys = append(keys, key)
	}
	for _, key := range keys {
		m.Set(key, protoreflect.ValueOfString(f.forgeString(field, "", true)))
	}
	if f.aimsAt(nameOfField(field)+" key") && (!f.forgery.isSubtle || f.isAccepted(field, fullPoison, "")) {
		m.Set(protoreflect.ValueOfString(fullPoison).MapKey(), protoreflect.ValueOfString(""))
	}
}

func (f *forger) forgeString(field protoreflect.FieldDescriptor, old string, isInvented bool) string {
	var candidates []string
	if f.aimsAt(nameOfField(field)) {
		candidates = []string{fullPoison, pathSyntax + shellSyntax + templateSyntax, shellSyntax, pathSyntax}
		if !f.forgery.isSubtle {
			return fullPoison
		}
	}
	if isInvented { // The first is for addresses.
		candidates = append(candidates, "127.0.0.1:1", "web1", "test.ping", call.NewJobID(time.Now()).String())
	}
	for _, text := range candidates {
		if f.isAccepted(field, "rack", text) {
			return text
		}
	}
	return old
}

// isAccepted asks the client's boundary whether it lets a value through. Only a map uses the key.
func (f *forger) isAccepted(field protoreflect.FieldDescriptor, key, text string) bool {
	if field.ParentFile().Package() != apipb.File_apipb_api_proto.Package() {
		return true // The boundary does not look into bytes.
	}
	m, value := dynamicpb.NewMessage(field.ContainingMessage()), protoreflect.ValueOfString(text)
	switch {
	case field.IsMap():
		m.Mutable(field).Map().Set(protoreflect.ValueOfString(key).MapKey(), value)
	case field.IsList():
		m.Mutable(field).List().Append(value)
	default:
		m.Set(field, value)
	}
	before := proto.Clone(m)
	return f.checker.Check(m) == nil && proto.Equal(m, before)
}

// forgeBytes poisons the messages, the JSON and the texts that travel as bytes.
func (f *forger) forgeBytes(field string, old []byte) []byte {
	var inner proto.Message
	switch {
	case field == "AuditRecord.body":
		inner = new(auditpb.Record)
	case field == "SignedRoster.version":
		inner = new(fleetpb.RosterVersion)
	case strings.HasSuffix(field, ".evidence"):
		inner = new(fleetpb.Evidence)
	}
	if inner != nil && proto.Unmarshal(old, inner) == nil {
		f.forgeMessage(inner.ProtoReflect(), false, 0)
		return rt.Must(proto.Marshal(inner))
	}

	if path.Ext(field) == ".data" || field == "RosterVersion.text" {
		if f.aimsAt(field + "/text") {
			return append(old, "# "+fullPoison...)
		}
		return old
	}
	var document any
	decoder := json.NewDecoder(strings.NewReader(string(old)))
	if decoder.UseNumber(); !json.Valid(old) || decoder.Decode(&document) != nil {
		return old
	}
	before := rt.Must(json.Marshal(document))
	if after := rt.Must(json.Marshal(f.forgeJSON(field, document))); string(after) != string(before) {
		return after
	}
	return old // A signature may cover these very bytes.
}

func (f *forger) forgeJSON(field string, value any) any {
	switch v := value.(type) {
	case string:
		if f.aimsAt(field) {
			return fullPoison
		}
	case []any:
		for i := range v {
			v[i] = f.forgeJSON(field, v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = f.forgeJSON(field+"/"+key, v[key])
		}
		if f.aimsAt(field + "/*") {
			v[fullPoison] = fullPoison
		}
	}
	return value
}

// forgeNote gives a record another readable line, and the digest that makes the client show it.
func (f *forger) forgeNote(m *apipb.AuditRecord) {
	var record auditpb.Record
	if len(m.Note) == 0 || proto.Unmarshal(m.Body, &record) != nil || !f.aimsAt("AuditRecord.note/text") {
		return
	}
	note := audit.NewNote(strings.TrimSuffix(fullPoison, lineSyntax), fullPoison)
	record.Digest = note.Digest()
	m.Note, m.Body = note, rt.Must(proto.Marshal(&record))
}
