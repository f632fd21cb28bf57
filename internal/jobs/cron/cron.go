// Package cron parses the schedules of jobs and computes their times. A Schedule is safe for concurrent use.
package cron

import (
	"regexp"
	"strings"
	"time"
	_ "time/tzdata" // for hosts without a time zone database

	gocron "github.com/netresearch/go-cron"

	"kontiki/errs"
	"kontiki/fsm"
)

// Schedule is a parsed fsm.JobSchedule.
type Schedule struct {
	fields *gocron.SpecSchedule // evaluated in UTC; Next converts to and from the local time in zone
	zone   *time.Location
}

var (
	parser = gocron.MustNewParser(gocron.SecondOptional | gocron.Minute | gocron.Hour | gocron.Dom | gocron.Month | gocron.Dow | gocron.Descriptor |
		gocron.DowOrDom | gocron.StepWildcard).WithMaxSearchYears(9) // search nine years ahead, because the next February 29 can be eight years away
	// zoneName excludes the entries of a host's database that are not IANA names, such as localtime.
	zoneName = regexp.MustCompile(`^[A-Z][A-Za-z0-9_+-]*(/[A-Z][A-Za-z0-9_+-]*)*$`)
)

const syntaxHint = `use five fields (minute, hour, day of month, month, day of week), such as "0 3 * * *", or @hourly, @daily, @weekly or @monthly`

// Parse parses a schedule. It returns errs.Invalid for an expression or a time zone that is invalid, and for an expression
// that matches no date.
func Parse(in fsm.JobSchedule) (Schedule, error) {
	s := Schedule{zone: time.UTC}
	if in.Timezone != "" {
		var err error
		if s.zone, err = time.LoadLocation(in.Timezone); err != nil || in.Timezone == "Local" || !zoneName.MatchString(in.Timezone) {
			return s, errs.New(errs.Invalid, "unknown time zone %q", errs.Clip(in.Timezone)).WithHint("use an IANA name such as Europe/Berlin or UTC")
		}
	}
	invalid := func(why, hint string) error {
		return errs.New(errs.Invalid, "invalid cron expression %q: %s", errs.Clip(in.Cron), errs.ClipTo(why, 200)).WithHint("%s", hint)
	}
	if strings.Contains(in.Cron, "=") {
		return s, invalid("the expression cannot set variables", "set the time zone with the timezone key")
	}
	parsed, err := parser.Parse(in.Cron)
	if err != nil {
		return s, invalid(err.Error(), syntaxHint)
	}
	fields, ok := parsed.(*gocron.SpecSchedule)
	if !ok {
		return s, invalid("intervals such as @every are not supported", syntaxHint)
	}
	if fields.Location, s.fields = time.UTC, fields; fields.Next(time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		return s, invalid("the expression never matches any date", "check the day of month and the month")
	}
	return s, nil
}

// Check validates jobs completely, including their schedules.
func Check(jobs ...fsm.JobSpec) error {
	for _, j := range jobs {
		if err := j.Validate(); err != nil {
			return err
		}
		for _, s := range j.Schedules {
			if _, err := Parse(s); err != nil {
				e := errs.From(err)
				return errs.New(errs.Invalid, "job %s: %s", j.Name, e.Message).WithField("jobs").WithHint("%s", e.Hint)
			}
		}
	}
	return nil
}

// Next returns the first time of the schedule after t.
//
// Daylight saving changes are handled as in Vixie cron. A schedule that runs every hour follows the elapsed time. For
// any other schedule, a time that the clock skips runs once, at the moment of the change. A time that the clock repeats
// runs only on its first occurrence.
func (s Schedule) Next(t time.Time) time.Time {
	const allHours = 1<<24 - 1
	hourly := s.fields.Hour&allHours == allHours
	for at := t.In(s.zone); ; { // one iteration for each period with a constant UTC offset
		start, end := at.ZoneBounds()
		if back := offset(start.Add(-time.Second)) - offset(at); !hourly && !start.IsZero() && back > 0 && t.Before(start.Add(back)) {
			t = start.Add(back - time.Second)
		}
		wall := s.fields.Next(t.UTC().Add(offset(at)))
		next := wall.Add(-offset(at))
		switch {
		case wall.IsZero():
			return wall
		case end.IsZero() || next.Before(end):
			return next
		case !hourly && next.Before(end.Add(offset(end)-offset(at))):
			return end.UTC()
		}
		at, t = end, end.Add(-time.Second)
	}
}

func offset(t time.Time) time.Duration {
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second
}

// NextRun returns the first time after t at which one of the schedules is due, or 0 if there is none. It ignores invalid
// schedules.
func NextRun(schedules []fsm.JobSchedule, t fsm.Time) (first fsm.Time) {
	for _, in := range schedules {
		if s, err := Parse(in); err == nil {
			if next := fsm.TimeOf(s.Next(t.Std())); first == 0 || next < first {
				first = next
			}
		}
	}
	return first
}
