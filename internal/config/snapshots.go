package config

import (
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

func snapshotKeys() []key {
	policy := func(p *Project) *fsm.SnapshotPolicy { return orNew(&p.Spec.Snapshots) }
	return []key{
		{name: "every", form: "duration or off", doc: "Interval between snapshots, at least 1m.",
			set: value(parseSnapshotInterval, func(p *Project, v fsm.Millis) { policy(p).Every = v })},
		{name: "max_pause", form: "duration", doc: "How long a snapshot may pause the containers. A snapshot that needs longer fails. Default 10s.",
			set: value(parseDuration, func(p *Project, v fsm.Millis) { policy(p).MaxPause = v })},
		{name: "keep_hourly", form: "number", doc: "Number of hours for which the newest scheduled snapshot is kept. Default 24.",
			set: value(parseKeep, func(p *Project, v int) { policy(p).KeepHourly = v })},
		{name: "keep_daily", form: "number", doc: "Number of days for which the newest scheduled snapshot is kept. Default 7.",
			set: value(parseKeep, func(p *Project, v int) { policy(p).KeepDaily = v })},
		{name: "keep_weekly", form: "number", doc: "Number of weeks for which the newest scheduled snapshot is kept. Default 4.",
			set: value(parseKeep, func(p *Project, v int) { policy(p).KeepWeekly = v })},
	}
}

func parseSnapshotInterval(text string) (fsm.Millis, error) {
	if text == "off" || text == "false" {
		return 0, nil
	}
	return parseDuration(text)
}

func parseKeep(text string) (int, error) {
	n, err := input.Int(text)
	if err == nil && n < 1 {
		err = errs.New(errs.Invalid, "cannot keep %d snapshots", n).WithHint("use a number of at least 1")
	}
	return n, err
}
