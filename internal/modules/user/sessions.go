package user

import (
	"context"
	"strings"
	"time"

	"dominion/internal/modules/account"
	"dominion/internal/modules/process"
	"dominion/module"
)

const maxSessions = 1000 // in one answer

// Session is the first process of something that an account still runs, such as an ssh connection.
type Session struct {
	PID     int       `json:"pid" doc:"pid of its first process"`
	Name    string    `json:"name" doc:"name of that process, such as sshd or tmux"`
	Started time.Time `json:"started" doc:"its start time"`
}

// listSessions reads the processes, because logind and utmp miss connections without PAM or without a terminal. Root
// also runs the whole system, so only its ssh connections count.
func listSessions(ctx context.Context, env *module.Env, u account.User) (sessions []Session, _ error) {
	owned, err := process.ListOwned(ctx, env, u.UID)
	isOwned := make(map[int]bool)
	for _, p := range owned {
		isOwned[p.PID] = true
	}

	for _, p := range owned {
		isSession := !isOwned[p.Parent]
		if u.UID == 0 {
			_, title, _ := strings.Cut(strings.TrimSpace(p.Command), ": ")
			isSession = strings.HasPrefix(p.Name, "sshd") && strings.HasPrefix(title+"@", u.Name+"@")
		}
		if isSession && len(sessions) < maxSessions {
			sessions = append(sessions, Session{PID: p.PID, Name: p.Name, Started: p.Started})
		}
	}
	return sessions, err
}
