package support

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store/pgurl"
	"dominion/internal/text/config"
)

// plainKeys are the keys of overlord.yaml and minion.yaml whose values get into the bundle. Of the other keys it has
// only the names.
const plainKeys = `name state listen address names overlords parent join pin policy log_level log_format metrics_listen
	proxy_protocol_from grace max_jobs guard one_fleet delegate delegate_views
	live_map strict_orders max_running max_queued max_streams
	modules_dir modules_push modules_memory_mb facts_dir checks_dir inventory inventory_skip autosign.names
	autosign.networks groups.dir groups.life groups.timeout hooks.dir hooks.timeout hooks.allow_networks presence.after
	streams.per_operator streams.idle streams.window confd.listen terminal.record terminal.keep terminal.keep_size
	checks.user retention.results retention.outputs retention.audit retention.audit_size backup.dir backup.keep
	backup.capsules blobs.max blobs.keep_free provision.enabled provision.listen provision.legacy_listen
	provision.on_failure func.enabled func.acl_dir func.overlord_override events.name events.level events.for
	events.every`

// readConfig returns the plain values of a configuration, and says where its first mistake is. A file is an agent's if
// its name says so, or if it is valid only for an agent.
func readConfig(path string) ([]byte, error) {
	content, err := readEnd(path)
	if err != nil {
		return nil, err
	}
	return filterConfig(content, strings.Contains(filepath.Base(path), "minion")), nil
}

func filterConfig(content []byte, isAgent bool) []byte {
	kind, err := reflect.TypeFor[settings.Config](), errorOf(config.Parse[settings.Config]("", content))
	if asAgent := errorOf(config.Parse[minion.Config]("", content)); isAgent || err != nil && asAgent == nil {
		kind, err = reflect.TypeFor[minion.Config](), asAgent
	}

	var out bytes.Buffer
	if e, ok := errors.AsType[*config.Error](err); ok { // Its text quotes the file.
		fmt.Fprintf(&out, "# Line %d has an error; for details, run dominion config check.\n", e.Line)
	}
	if len(content) > config.MaxSize {
		return out.Bytes()
	}
	if tree, _ := config.ParseTree(content); tree != nil && tree.Root != nil {
		writeKeys(&out, tree.Root, kind, "")
	}
	return out.Bytes()
}

func errorOf[T any](_ T, err error) error { return err }

// writeKeys writes a line for each value below a node. kind is the Go type that the node is read into.
func writeKeys(out *bytes.Buffer, n *yaml.Node, kind reflect.Type, path string) {
	for kind.Kind() == reflect.Slice || kind.Kind() == reflect.Pointer {
		kind = kind.Elem()
	}

	switch {
	case n.Kind == yaml.SequenceNode:
		for _, item := range n.Content {
			writeKeys(out, item, kind, path)
		}
	case n.Kind == yaml.MappingNode && kind.Kind() == reflect.Struct:
		for i := 0; i+1 < len(n.Content); i += 2 {
			key := n.Content[i]
			if field, ok := findField(kind, key.Value); ok {
				writeKeys(out, n.Content[i+1], field, strings.TrimPrefix(path+"."+key.Value, "."))
			} else {
				fmt.Fprintf(out, "# Line %d has an unknown key.\n", key.Line)
			}
		}
	case path == "store" && pgurl.IsURL(n.Value):
		fmt.Fprintf(out, "%s: %s # PostgreSQL\n", path, leftOut)
	case hasWord(plainKeys, path) && fitsKey(n, kind):
		fmt.Fprintf(out, "%s: %s\n", path, keepPlain(n.Value))
	default:
		fmt.Fprintf(out, "%s: %s\n", path, leftOut)
	}
}

// fitsKey reports whether a value is one that its key can have, and not something that has got there by mistake. A line
// that is indented too far continues the value before it, after a space.
func fitsKey(n *yaml.Node, kind reflect.Type) bool {
	return n.Kind == yaml.ScalarNode && !strings.ContainsAny(n.Value, " \t\n") &&
		n.Decode(reflect.New(kind).Interface()) == nil
}

func findField(kind reflect.Type, key string) (reflect.Type, bool) {
	for f := range kind.Fields() {
		if name, _, _ := strings.Cut(f.Tag.Get("yaml"), ","); name == key && name != "-" && name != "" {
			return f.Type, true
		}
	}
	return nil, false
}
