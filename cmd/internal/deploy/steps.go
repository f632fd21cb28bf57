package deploy

import (
	"fmt"
	"time"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// StepsHead is the header for StepRows.
var StepsHead = []string{"phase", "node", "attempt?", "state", "term?", "took", "message"}

// StepRows returns a table row for each step of a deployment.
func StepRows(steps []fsm.Step) [][]string {
	rows := make([][]string, len(steps))
	for i, s := range steps {
		took, message, state := "-", s.Message, string(s.State)
		// A step starts as soon as it is scheduled, but stays pending until its node reports the result. Show it as
		// running.
		if s.State == fsm.StepPending {
			state = "running"
		}
		if s.FinishedAt != 0 {
			took = (time.Duration(s.FinishedAt-s.StartedAt) * time.Millisecond).String()
		}
		if s.Failure != nil {
			message = s.Failure.Message
		}
		rows[i] = []string{string(s.Phase), cli.OrDash(s.Node), fmt.Sprint(s.Attempt), state, fmt.Sprint(s.Term), took, message}
	}
	return rows
}
