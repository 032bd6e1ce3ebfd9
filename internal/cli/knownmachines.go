package cli

import (
	"context"
	"slices"

	"dominion/call"
	"dominion/client"
	"dominion/internal/text/nameset"
	"dominion/internal/work/mistake"
)

// KnownMachines tells the readers of lists and tables which words are machines. It asks the overlord once, when the
// first word is in doubt.
type KnownMachines struct {
	// Err says why the overlord has not answered. The reader's result is void then.
	Err error

	list  func() ([]string, error)
	names *nameset.Set
}

// NewKnownMachines returns the machines of a connection.
func NewKnownMachines(ctx context.Context, conn *client.Conn) *KnownMachines {
	return &KnownMachines{list: func() ([]string, error) { return listMachines(ctx, conn) }}
}

// dialKnownMachines is NewKnownMachines for a flag that is read before its command connects.
func (a *App) dialKnownMachines(ctx context.Context) *KnownMachines {
	return &KnownMachines{list: func() ([]string, error) {
		conn, err := client.Dial(ctx, a.Endpoint())
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		return listMachines(ctx, conn)
	}}
}

// Has is a label.IsMachine.
func (k *KnownMachines) Has(name string) bool {
	if k.names == nil {
		var names []string
		names, k.Err = k.list()
		k.names = new(nameset.Of(names...))
	}
	return k.names.Has(name)
}

func listMachines(ctx context.Context, conn *client.Conn) ([]string, error) {
	all, err := conn.Target("*", client.Options{})
	if err != nil {
		return nil, err
	}
	found, err := all.Resolve(mistake.WithCollector(ctx, nil))
	if call.CodeOf(err) == call.NoMatch {
		return nil, nil
	}
	return slices.Concat(found.Names, found.Unknown), err
}

// appKey stands for the App in the context of a command.
type appKey struct{}
