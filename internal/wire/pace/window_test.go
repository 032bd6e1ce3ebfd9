package pace

import (
	"math"
	"testing"
	"time"
)

const ms = time.Millisecond

// A model is a sender and a link with an endless queue. The receiver's clock is an hour ahead.
type model struct {
	Window
	there, back time.Duration
	megabits    float64

	now, idleFrom time.Duration
	reports       []report
}

type report struct {
	due, arrival time.Duration
	offset       int64
}

// transfer sends some megabytes. It returns how long that took, and the longest wait in the queue.
func (m *model) transfer(t *testing.T, megabytes float64) (took, queue time.Duration) {
	t.Helper()
	const frame = 16 << 10
	began := m.now
	for left := int(megabytes * 1e6); left > 0; left -= frame {
		for m.Room(m.now) == 0 {
			if len(m.reports) == 0 {
				t.Fatal("the sender waits for a report that will not come")
			}
			m.takeReport()
		}

		queue = max(queue, m.idleFrom-m.now)
		m.idleFrom = max(m.idleFrom, m.now) + time.Duration(frame*8e3/m.megabits)
		if offset, isMarked := m.Send(m.now, frame); isMarked {
			arrives := m.idleFrom + m.there
			m.reports = append(m.reports, report{arrives + m.back, arrives + time.Hour, offset})
		}
	}
	return m.idleFrom - began, queue
}

func (m *model) takeReport() {
	r := m.reports[0]
	m.reports, m.now = m.reports[1:], max(m.now, r.due)
	m.Confirm(m.now, r.offset, r.arrival)
}

func (m *model) pause() {
	for len(m.reports) > 0 {
		m.takeReport()
	}
	m.now += time.Minute
}

// wantFullAndShort checks that a transfer of ten seconds fills the link, and not its queue.
func (m *model) wantFullAndShort(t *testing.T, mostQueue time.Duration) {
	t.Helper()
	took, queue := m.transfer(t, 10*m.megabits/8)
	if took > 12*time.Second || queue > mostQueue {
		t.Errorf("%g Mbit/s, %s: took %s with a queue of %s; want 12 s and %s at most",
			m.megabits, m.there+m.back, took, queue, mostQueue)
	}
}

func TestLinkIsFilledButNotItsQueue(t *testing.T) {
	for _, megabits := range []float64{10, 30, 100, 300} {
		for _, oneWay := range []time.Duration{ms / 10, 10 * ms, 50 * ms, 75 * ms} {
			m := &model{there: oneWay, back: oneWay, megabits: megabits}
			m.wantFullAndShort(t, 250*ms)
		}
	}
	(&model{there: 75 * ms, back: 75 * ms, megabits: 1}).wantFullAndShort(t, time.Second)
}

// On a very long link the end of each burst queues, although the link is idle between the bursts.
func TestBurstsDoNotStopTheGrowth(t *testing.T) {
	m := &model{Window: Window{isBulk: true}, there: 500 * ms, back: 500 * ms, megabits: 50}
	if took, _ := m.transfer(t, 100); took > 25*time.Second {
		t.Errorf("100 MB took %s; want at most 25 s, of which the link needs 16", took)
	}
}

func TestNextTransferUsesWhatWasLearnt(t *testing.T) {
	m := &model{Window: Window{isBulk: true}, there: 25 * ms, back: 25 * ms, megabits: 10_000}
	first, _ := m.transfer(t, 16)
	m.pause()
	second, _ := m.transfer(t, 16)
	if first > 7*50*ms || second >= first-50*ms {
		t.Errorf("16 MB took %s and then %s; want at most 7 round trips, and then two fewer", first, second)
	}
}

func TestLinkMayChangeBetweenTransfers(t *testing.T) {
	m := &model{there: ms / 10, back: ms / 10, megabits: 10_000}
	m.transfer(t, 50)
	if m.IsSlow() || m.Foresee() > 0 {
		t.Error("a fast link counts as slow")
	}

	m.pause()
	m.there, m.back, m.megabits = 50*ms, 50*ms, 10
	m.wantFullAndShort(t, 200*ms)
	if !m.IsSlow() || m.Foresee() == 0 {
		t.Error("a thin link does not count as slow")
	}
}

func TestBusyMomentDoesNotMakeALinkSlow(t *testing.T) {
	m := &model{there: 30 * ms, megabits: 1000}
	m.transfer(t, 0.1)
	m.there = ms / 10
	m.transfer(t, 50)
	if m.IsSlow() || m.baseRTT >= nearRTT {
		t.Errorf("the link counts as slow, or its round trip as %s", m.baseRTT)
	}
}

func TestQueueShrinksWhenTheLinkBecomesSlower(t *testing.T) {
	m := &model{there: 50 * ms, back: 50 * ms, megabits: 100}
	m.transfer(t, 20)
	m.megabits = 10
	m.transfer(t, 5) // What was in flight has to pass first.
	m.wantFullAndShort(t, 200*ms)
}

func TestLongerRouteIsNotTakenForAQueue(t *testing.T) {
	for _, longer := range []time.Duration{40 * ms, 90 * ms, 300 * ms} {
		m := &model{there: 10 * ms, back: 10 * ms, megabits: 50}
		m.transfer(t, 10)
		m.there += longer
		m.transfer(t, 20)
		m.wantFullAndShort(t, longer+200*ms)
	}
}

func TestQueueOnTheWayBackSlowsNothing(t *testing.T) {
	m := &model{there: 10 * ms, back: 10 * ms, megabits: 50}
	m.transfer(t, 10)
	m.back += 200 * ms
	m.wantFullAndShort(t, 300*ms)
}

func TestFalseReportsKeepTheLimitInBounds(t *testing.T) {
	var w Window
	for i, arrival := range []time.Duration{math.MaxInt64, math.MinInt64, 0, math.MaxInt64, -1} {
		now := time.Duration(i) * ms
		w.Room(now)
		offset, _ := w.Send(now, 1<<20)
		if w.Confirm(now, offset+1, arrival) || w.Confirm(now, -1, arrival) || !w.Confirm(now, offset, arrival) {
			t.Fatal("Confirm does not tell the bytes that were sent from others")
		}
		if w.limit < minInFlight || w.limit > MaxInFlight {
			t.Fatalf("after an arrival at %d the limit is %d", arrival, w.limit)
		}
	}
}
