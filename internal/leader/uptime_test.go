package leader

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestUptimeCountsNoTimeTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"})
		l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		settings := fsm.SettingsPut{From: l.State().Cluster().ModifyIndex, Settings: l.State().Settings()}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour+time.Minute)
		defer cancel()
		u := Uptime{Node: "n1", State: l.State, Propose: l.Propose, Logger: slog.New(slog.DiscardHandler)}
		go u.Lead(ctx) // a deposed leader that has not noticed yet
		u.Lead(ctx)
		if got := l.State().Uptime().Std(); got != time.Hour {
			t.Errorf("the uptime is %s, want an hour", got)
		}
		l.Must(t, settings)
	})
}
