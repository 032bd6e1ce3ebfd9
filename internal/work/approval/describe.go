package approval

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"dominion/blob"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/roster"
	"dominion/internal/work/builtin"
	"dominion/internal/work/callargs"
	"dominion/module"
	"dominion/target"
)

// Limits of what is shown, in bytes. A script is shown whole.
const (
	maxShownFile  = 64 << 10
	maxShownFiles = 1 << 20
)

// Row is one thing that an approver has to read. All its texts are printable, and have no line breaks.
type Row struct {
	Name  string   `json:"name"`
	Value string   `json:"value"`
	Lines []string `json:"lines,omitempty"` // They are the content of a script or a file.
}

// Fetch writes the file with a digest, and fails unless it has that digest and size.
type Fetch func(d blob.Digest, size int64, to io.Writer) error

// Description is all that a request would do.
type Description struct {
	Rows []Row
	// Files has the sizes of all files that the request names by their digests. Fetch gives each.
	Files map[blob.Digest]int64
	Fetch Fetch

	shown int64
}

// Describe leaves nothing out, not even secrets: a password may be the attack.
func (r *Request) Describe(fetch Fetch) (*Description, error) {
	d := &Description{Files: make(map[blob.Digest]int64), Fetch: fetch}
	d.add("author", r.Author)
	d.add("comment", r.Comment)
	switch r.Kind {
	case roster.Right:
		d.add("right to", r.Methods+", with any arguments, and as often as wanted")
		d.add("machines", r.Targets)
		d.add("from", phrase.Stamp(r.FromMs))
		d.add("until", phrase.Stamp(r.UntilMs))
		return d, nil
	case roster.Schedule:
		d.add("schedule", r.Schedule.Name+", "+r.Schedule.DescribeTimes())
		d.add("machines", r.Schedule.DescribeTarget())
		d.add("until", phrase.StampOf(&r.Schedule.Until))
		if s := r.Schedule; s.Spread > 0 || s.Within > 0 {
			d.add("delay", fmt.Sprintf("--spread %s --within %s", phrase.Duration(s.Spread), phrase.Duration(s.Within)))
		}
	default:
		d.add("machines", fmt.Sprintf("%s (%d)", target.Fold(r.Names), len(r.Names)))
		d.add("starts", "between "+phrase.StampOf(&r.Order.NotBefore)+" and "+phrase.StampOf(&r.Order.Expiry))
		limit := phrase.Duration(time.Duration(min(r.TimeoutMs, 1<<40)) * time.Millisecond)
		d.add("timeout", map[bool]string{true: "none", false: limit}[r.TimeoutMs == 0])
		d.add("stages", r.Stages)
		if r.DuringMaintenance {
			d.add("maintenance", "it also runs on machines in maintenance")
		}
	}
	list := r.parseSteps()
	if list == nil {
		return d, d.addCall("method", r.Method, r.Args)
	}
	files := list.Files
	d.Fetch = func(digest blob.Digest, size int64, to io.Writer) error {
		content, has := files[digest.String()]
		if !has || roster.DigestOf(content) != digest.String() {
			return fetch(digest, size, to)
		}
		_, err := to.Write(content)
		return err
	}
	for i, step := range list.Steps {
		if err := d.addCall(fmt.Sprint("step ", i+1), step.Call, step.With); err != nil {
			return nil, err
		}
		d.addRest("  options", step, "call", "with")
	}
	d.addRest("options", list, "steps", "files")
	return d, nil
}

func (d *Description) add(name, value string, lines ...string) {
	for i, line := range lines {
		lines[i] = escape(line)
	}
	if value != "" {
		d.Rows = append(d.Rows, Row{escape(name), escape(value), lines})
	}
}

// addRest shows the fields of a struct that have no row of their own, so that no later one is forgotten.
func (d *Description) addRest(name string, whole any, shown ...string) {
	var rest map[string]json.RawMessage
	text, _ := json.Marshal(whole) // It has come from JSON.
	_ = json.Unmarshal(text, &rest)
	for _, key := range shown {
		delete(rest, key)
	}
	if text, _ = json.Marshal(rest); len(rest) > 0 {
		d.add(name, formatValue(text))
	}
}

// escape shows each character that could hide or imitate another one by its number.
func escape(text string) string {
	var out strings.Builder
	for len(text) > 0 {
		c, size := utf8.DecodeRuneInString(text)
		if c == '\t' || c < utf8.RuneSelf && unicode.IsPrint(c) {
			out.WriteRune(c)
		} else {
			out.WriteString(strings.Trim(strconv.QuoteToASCII(text[:size]), `"`))
		}
		text = text[size:]
	}
	return out.String()
}

// formatValue returns JSON in one line, without the escapes by which an author could hide a word.
func formatValue(raw []byte) string {
	var value any
	var out strings.Builder
	decoder, encoder := json.NewDecoder(bytes.NewReader(raw)), json.NewEncoder(&out)
	decoder.UseNumber()
	encoder.SetEscapeHTML(false)
	if decoder.Decode(&value) != nil || encoder.Encode(value) != nil {
		return string(raw)
	}
	return strings.TrimSpace(out.String())
}

func (d *Description) addCall(heading, method string, args []byte) error {
	d.add(heading, method)
	schema, isBuiltIn := builtin.Find(method)
	if len(args) == 0 {
		return nil
	}
	if err := schema.Validate(args); isBuiltIn && err != nil { // This also refuses two spellings of one name.
		return fmt.Errorf("this program cannot read the arguments: %w", err)
	}
	decoder := json.NewDecoder(bytes.NewReader(args))
	_, err := decoder.Token()
	for err == nil && decoder.More() {
		var value json.RawMessage
		key, _ := decoder.Token() // Decode repeats an error.
		name := fmt.Sprint(key)
		err = decoder.Decode(&value)
		var content module.Bytes
		var text string
		switch field, _ := schema.Field(name); {
		case method == callargs.MethodPut && name == "manifests": // addRemote shows each entry.
		case field.Type == "bytes" && json.Unmarshal(value, &content) == nil:
			d.addContent("  "+name, "", unwrapRoster(method, content))
		case json.Unmarshal(value, &text) == nil && strings.Contains(text, "\n"):
			d.addContent("  "+name, "", []byte(text))
		default:
			d.add("  "+name, formatValue(value))
		}
	}
	if err != nil || !isBuiltIn {
		return err
	}
	return d.addRemote(method, args)
}

func unwrapRoster(method string, content []byte) []byte {
	if method == roster.MethodAdopt {
		if v, err := roster.Open(content); err == nil {
			return v.Text
		}
	}
	return content
}

func (d *Description) addContent(name, about string, content []byte) {
	lines := strings.Split(strings.TrimSuffix(string(content), "\n"), "\n")
	d.add(name, about+phrase.Count(len(content), "byte")+":", lines...)
}

// addRemote shows the script or the files that some arguments name.
func (d *Description) addRemote(method string, args []byte) error {
	var in struct {
		Content          module.Bytes
		Digest, Manifest blob.Digest
		Size             int64
		ManifestSize     int64 `json:"manifest_size"`
		Manifests        map[string]string
	}
	isScript := method == "command.script"
	if !isScript && method != "copy.put" && method != "agent.upgrade" {
		return nil
	}
	if err := json.Unmarshal(args, &in); err != nil || isScript && len(in.Content) > 0 {
		return err
	}
	if isScript {
		content, err := d.read(in.Digest, in.Size)
		d.addContent("  script", "", content)
		return err
	}
	if in.Manifests == nil {
		return d.addManifest(in.Manifest, in.ManifestSize)
	}

	put := callargs.PutIn{ManifestSize: in.ManifestSize, Manifests: in.Manifests}
	shares, err := put.ListShares()
	slices.SortFunc(shares, func(a, b callargs.Share) int { return strings.Compare(a.Machines, b.Machines) })
	for i := 0; err == nil && i < len(shares); i++ {
		digest, _ := blob.ParseDigest(shares[i].Digest) // ListShares has checked it.
		d.add("  only for", shares[i].Machines)
		err = d.addManifest(digest, shares[i].Size)
	}
	return err
}

func (d *Description) addManifest(digest blob.Digest, size int64) error {
	content, err := d.read(digest, size)
	if err != nil {
		return err
	}
	manifest, err := blob.ReadManifest(bytes.NewReader(content))
	for i := 0; err == nil && i < len(manifest.Entries); i++ {
		err = d.addEntry(manifest.Entries[i])
	}
	return err
}

func (d *Description) addEntry(e blob.Entry) error {
	name, about := fmt.Sprint("  ", e.Type), fmt.Sprintf("%q, mode %04o", e.Path, e.Mode)
	if e.Target != "" {
		about = fmt.Sprintf("%q to %q", e.Path, e.Target)
	}
	if o := e.Owner; o != nil {
		about += fmt.Sprintf(", owner %q:%q (%d:%d)", o.User, o.Group, o.UID, o.GID)
	}
	if e.Digest == nil || e.Size == 0 {
		d.add(name, about)
		return nil
	}
	if d.Files[*e.Digest] = e.Size; e.Size > maxShownFile || d.shown > maxShownFiles {
		d.add(name, fmt.Sprintf("%s, %s NOT SHOWN, %s", about, phrase.BytesText(e.Size), e.Digest))
		return nil
	}
	d.shown += max(e.Size, 4<<10) // Each file costs a request.
	content, err := d.read(*e.Digest, e.Size)
	d.addContent(name, about+", ", content)
	return err
}

func (d *Description) read(digest blob.Digest, size int64) ([]byte, error) {
	if d.Files[digest] = size; size > blob.MaxManifest {
		return nil, fmt.Errorf("%s is too large to be shown", digest)
	}
	var content bytes.Buffer
	err := d.Fetch(digest, size, &content)
	return content.Bytes(), err
}
