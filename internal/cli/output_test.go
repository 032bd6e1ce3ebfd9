package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
)

func TestCSV(t *testing.T) {
	var out bytes.Buffer
	a := &App{Stdout: bufio.NewWriter(&out), CSV: true}
	err := cmp.Or(a.Document(document.JobResults{Results: []document.Result{
		{Machine: "a", Status: "answered", Result: []byte(`{"files":[{"name":"=1+1","n":-1},{"name":"x,\"y\"\n\u001b"}]}`)},
		{Machine: "b", Status: "failed", Reason: "no", Result: []byte("null")},
	}}), a.Flush())
	const want = "machine,status,reason,result.name,result.n\na,answered,,'=1+1,-1\na,answered,,\"x,\"\"y\"\"\n\\x1b\",\nb,failed,no,,\n"
	if err != nil || out.String() != want {
		t.Errorf("got %q, %v; want %q", &out, err, want)
	}
}

// newLongDocuments returns a job and an inventory with 200 rows for each machine.
func newLongDocuments(machines int) (document.JobResults, *apipb.InventoryResponse) {
	job := document.JobResults{Reason: "\n  \"results\": [", Offline: []string{"z"}}
	output := []byte(`{"results":[],"packages":[` + strings.Repeat(`{"name":"a\u202e<"},`, 199) + `{}]}`)
	for i := range machines {
		job.Results = append(job.Results, document.Result{Machine: fmt.Sprint("m", i), Result: output})
	}

	inventory := &apipb.InventoryResponse{Notes: []*apipb.InventoryNote{
		{Kind: apipb.InventoryStale, Machines: "m002", TimeMs: 1_700_000_000_500},
		{Kind: apipb.InventoryUnknown, Machines: "a1,m001", Reason: "no, \"never\""},
	}}
	for i := range 200 {
		names := fmt.Sprintf("m[001-%03d]", machines)
		item := &apipb.InventoryItem{Name: fmt.Sprint("p", i), Value: "=1\x1b", Machines: names}
		inventory.Items = append(inventory.Items, item)
	}
	return job, inventory
}

func writeInventoryRows(out io.Writer, doc document.Inventory) error {
	columns := []string{"machine", "name", "value", "stale", "unknown"}
	return ui.WriteTextCSV(out, columns, func(yield func([]string) bool) {
		for row := range doc.Rows() {
			if !yield(row.AppendCells(nil)) {
				return
			}
		}
	})
}

func TestLongDocumentIsWrittenAsIfWhole(t *testing.T) {
	job, inventory := newLongDocuments(3)
	folded := document.FoldedInventoryOf("packages", inventory)
	for _, c := range []struct{ doc, whole any }{
		{job, job},
		{folded, document.InventoryOf("packages", inventory)},
		{document.JobResults{}, document.JobResults{}},
	} {
		var out bytes.Buffer
		a := &App{Stdout: bufio.NewWriter(&out), Output: OutJSON}
		want, err := Marshal(c.whole, true)
		if err := cmp.Or(err, a.Document(c.doc), a.Flush()); err != nil || out.String() != string(want) {
			t.Errorf("Document(%T) = %.900s, %v; want %.900s", c.doc, &out, err, want)
		}
	}

	var direct, byJSON bytes.Buffer
	columns := ui.ColumnsOf(reflect.TypeFor[document.InventoryRow]())
	err := cmp.Or(writeInventoryRows(&direct, folded), ui.WriteCSV(&byJSON, slices.Collect(folded.Rows()), columns))
	if err != nil || direct.String() != byJSON.String() || strings.Count(direct.String(), "\n") != 1+3*200+2 {
		t.Errorf("the rows are %.900s, %v; want %.900s", &direct, err, &byJSON)
	}
}

// heapProbe measures the live heap at the first write.
type heapProbe struct{ live int64 }

func (p *heapProbe) Write(b []byte) (int, error) {
	if p.live == 0 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // Pools are emptied in two steps.
		runtime.ReadMemStats(&stats)
		p.live = int64(stats.HeapAlloc)
	}
	return len(b), nil
}

func TestLongOutputHoldsNoExpandedRows(t *testing.T) {
	for _, format := range []string{"job as CSV", "job as JSON", "inventory as JSON", "inventory as rows"} {
		measure := func(machines int) int64 {
			job, inventory := newLongDocuments(machines)
			var doc any = job
			folded := document.FoldedInventoryOf("packages", inventory)
			if strings.HasPrefix(format, "inventory") {
				doc = folded
			}

			probe := new(heapProbe)
			a := &App{Stdout: bufio.NewWriter(probe), Output: OutJSON, CSV: strings.HasSuffix(format, "CSV")}
			var err error
			if strings.HasSuffix(format, "rows") {
				err = writeInventoryRows(a.Stdout, folded)
			} else {
				err = a.Document(doc)
			}
			if err != nil || probe.live == 0 {
				t.Fatalf("%s: nothing was written: %v", format, err)
			}
			return probe.live
		}
		small := measure(30)
		if each := (measure(300) - small) / (270 * 200); each > 10 {
			t.Errorf("%s: each further row holds %d bytes; want at most 10", format, each)
		}
	}
}
