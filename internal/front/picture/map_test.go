package picture

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"fmt"
	"image"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dominion/delegation"
)

type drawnCard struct {
	Place string   `xml:"transform,attr"`
	Title string   `xml:"title"`
	Texts []string `xml:"text"`
}

type drawnMap struct {
	Width  int         `xml:"width,attr"`
	Height int         `xml:"height,attr"`
	Cards  []drawnCard `xml:"g"`
}

func draw(t *testing.T, root *delegation.Node, opt Options) (m drawnMap) {
	t.Helper()
	var svg bytes.Buffer
	if err := cmp.Or(DrawMap(&svg, root, false, opt), xml.Unmarshal(svg.Bytes(), &m)); err != nil {
		t.Fatal(err)
	}
	var boxes []image.Rectangle
	for _, c := range m.Cards {
		var x, y int
		fmt.Sscanf(c.Place, "translate(%d %d)", &x, &y)
		box := image.Rect(x, y, x+cardWidth, y+cardHeight)
		if !box.In(image.Rect(0, 0, m.Width, m.Height)) || slices.ContainsFunc(boxes, box.Overlaps) {
			t.Errorf("%s, at %v, is outside the picture or on another card", c.Title, box)
		}
		boxes = append(boxes, box)
	}
	return m
}

// newTree returns overlords with this many below each, level by level. The last level has the machines.
func newTree(name string, levels ...int) delegation.Node {
	n := delegation.Node{Name: name, Life: delegation.Alive, Overlord: len(levels) > 0}
	for i := 0; n.Overlord && i < levels[0]; i++ {
		n.Below = append(n.Below, newTree(name+"-"+strconv.Itoa(i), levels[1:]...))
	}
	return n
}

func TestSilentBranchComesFirstAmongAHundred(t *testing.T) {
	root := newTree("top", 100, 1000)
	root.Below[77].Life, root.Below[3].Below[5].Life = delegation.Silent, delegation.Silent
	m := draw(t, &root, Options{})
	if len(m.Cards) != 101 || m.Width > 1160 || m.Height > 2100 {
		t.Errorf("%d cards take %d by %d pixels", len(m.Cards), m.Width, m.Height)
	}
	for at, want := range map[int]string{
		0: "top 100,100 machines 1,000 unknown", 1: "top-77 1,000 machines ✕ no response", 2: "top-0 1,000 machines",
		5: "top-3 1,000 machines 1 offline",
	} {
		if got := strings.Join(m.Cards[at].Texts, " "); got != want {
			t.Errorf("card %d says %q; want %q", at, got, want)
		}
	}
}

func TestCardsOfAnyTreeHaveRoom(t *testing.T) {
	for _, levels := range [][]int{{0}, {10, 10, 2}, {3, 3, 7, 1}, {400, 1}, slices.Repeat([]int{1}, 17)} {
		root := newTree("t", levels...)
		root.Below = append(root.Below, newTree("leaf", 1), newTree("branch", 2, 1), newTree("last", 1))
		for _, narrow := range []bool{false, true} {
			if m := draw(t, &root, Options{Narrow: narrow}); len(m.Cards) > maxCards {
				t.Errorf("%v has %d cards", levels, len(m.Cards))
			}
		}
	}
}

func TestNamesAndReasonsStayText(t *testing.T) {
	const text = "</title><script>\x1b"
	root := newTree("top", 1, 1)
	root.Below[0].Name, root.Below[0].Problem, root.Below[0].Life = text, text, delegation.Silent
	if title := draw(t, &root, Options{}).Cards[1].Title; strings.Count(title, `</title><script>\x1b`) != 2 {
		t.Errorf("the title is %q", title)
	}
}
