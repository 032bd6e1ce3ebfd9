package process

import (
	"slices"
	"testing"

	"github.com/prometheus/procfs"
)

func TestOnlyProvenProcessesAreLeftovers(t *testing.T) {
	const mark, cgroup = "DOMINION_RUN=1", "dominion-job-1"
	row := func(pid, parent, group int, started uint64, tags ...string) listedProcess {
		return listedProcess{procfs.ProcStat{PID: pid, PPID: parent, PGRP: group, Starttime: started}, tags}
	}
	zombie := row(10, 1, 10, 5)
	zombie.State = "Z"
	type table = []listedProcess
	for _, test := range []struct {
		name  string
		table table
		want  []int
	}{
		{"in the cgroup", table{row(20, 1, 20, 6, cgroup)}, []int{20}},
		{"in the cgroup of another step or agent", table{row(20, 1, 20, 6, cgroup+"2")}, nil},
		{"with the mark", table{row(20, 1, 20, 6, mark)}, []int{20}},
		{"with another mark", table{row(20, 1, 20, 6, mark+"2")}, nil},
		{"the leader and its group, without marks", table{row(10, 1, 10, 5), row(11, 1, 10, 6)}, []int{10, 11}},
		{"a reused process id", table{row(10, 1, 10, 7), row(11, 10, 10, 8)}, nil},
		{"a group without a leader or a mark", table{row(11, 1, 10, 6)}, nil},
		{"a group with one mark", table{row(11, 1, 10, 6), row(12, 1, 10, 7, mark)}, []int{11, 12}},
		{"the group of a zombie", table{zombie, row(11, 1, 10, 6)}, []int{11}},
		{"a mark in a foreign group", table{row(20, 1, 20, 1), row(21, 20, 20, 6, mark)}, []int{21}},
		{"groups of another namespace", table{row(2, 0, 0, 0), row(20, 1, 0, 6, cgroup)}, []int{20}},
		{"parents first", table{row(3, 4, 3, 8), row(4, 20, 4, 7), row(20, 1, 20, 6, mark)}, []int{20, 4, 3}},
		{
			"the command has started the agent",
			table{
				row(40, 1, 10, 5, mark), row(11, 40, 10, 6, mark),
				row(50, 40, 50, 7, mark), row(51, 40, 50, 7, mark),
			},
			[]int{11},
		},
	} {
		s := leftoverSearch{
			programs: programs{mark: {PID: 10, Started: 5}, cgroup: {}}, groups: map[int]bool{},
			lineage: []int{50, 40, 1}, ownGroup: 50,
		}
		var got []int
		for _, p := range s.selectProcesses(test.table) {
			got = append(got, p.PID)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: selectProcesses = %v; want %v", test.name, got, test.want)
		}
	}
}
