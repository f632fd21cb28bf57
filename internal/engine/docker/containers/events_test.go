package containers

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"

	"kontiki/internal/engine/docker/daemon"
)

func TestAJobsSignalIsRememberedWithoutTheEngine(t *testing.T) {
	sv, started := new(Supervisor), time.Now()
	kill := events.Message{Type: events.ContainerEventType, Action: events.ActionKill, TimeNano: started.Add(time.Second).UnixNano(),
		Actor: events.Actor{ID: "job", Attributes: map[string]string{daemon.LabelRole: daemon.RoleJob}}}
	if _, notifies := sv.changed(t.Context(), kill); notifies {
		t.Error("a job's event is reported as the change of a service")
	}
	c := container.InspectResponse{ContainerJSONBase: &container.ContainerJSONBase{ID: "job", State: &container.State{StartedAt: started.Format(time.RFC3339Nano)}}}
	if got, err := sv.Failure(t.Context(), c); !strings.Contains(got, "interrupted") {
		t.Errorf("the job's failure is %q, %v", got, err)
	}
}

func TestOnlyARecentKillExplainsAnExit(t *testing.T) {
	for age, want := range map[time.Duration]bool{time.Second: true, time.Hour: false} {
		var x exits
		actor := events.Actor{ID: "c", Attributes: map[string]string{"exitCode": "1"}}
		for range 2 { // as after the event stream has reconnected
			x.note(events.Message{Action: events.ActionOOM, Actor: actor, TimeNano: 1})
			x.note(events.Message{Action: events.ActionDie, Actor: actor, TimeNano: int64(age)})
		}
		if got := x.last("c"); strings.Contains(got, "memory") != want {
			t.Errorf("%s after the kill: %s", age, got)
		}
		x.note(events.Message{Action: events.ActionDie, Actor: actor, TimeNano: int64(age + time.Second)})
		if got := x.last("c"); strings.Contains(got, "memory") {
			t.Errorf("the next exit: %s", got)
		}
	}
}
