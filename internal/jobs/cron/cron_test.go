package cron

import (
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

func TestNext(t *testing.T) {
	const layout = "2006-01-02 15:04-07:00"
	for _, tt := range []struct{ name, cron, zone, from, want string }{
		{"UTC is the default", "0 3 * * *", "", "2027-01-01 03:00+00:00", "2027-01-02 03:00+00:00"},
		{"a skipped time runs at the change", "30 2 * * *", "Europe/Berlin", "2027-03-27 03:00+01:00", "2027-03-28 03:00+02:00, 2027-03-29 02:30+02:00"},
		{"skipped times run once", "0,30 2,3 * * *", "Europe/Berlin", "2027-03-28 00:00+01:00", "2027-03-28 03:00+02:00, 2027-03-28 03:30+02:00"},
		{"a repeated time runs once", "30 2 * * *", "Europe/Berlin", "2027-10-30 03:00+02:00", "2027-10-31 02:30+02:00, 2027-11-01 02:30+01:00"},
		{"from within the repeated hour", "30 2 * * *", "Europe/Berlin", "2027-10-31 02:10+01:00", "2027-11-01 02:30+01:00"},
		{"the hour after the repeated one", "0 3 * * *", "Europe/Berlin", "2027-10-31 00:00+02:00", "2027-10-31 03:00+01:00, 2027-11-01 03:00+01:00"},
		{"hourly in spring", "30 * * * *", "America/New_York", "2027-03-14 01:00-05:00", "2027-03-14 01:30-05:00, 2027-03-14 03:30-04:00"},
		{"hourly in autumn", "30 * * * *", "America/New_York", "2027-11-07 01:00-04:00", "2027-11-07 01:30-04:00, 2027-11-07 01:30-05:00, 2027-11-07 02:30-05:00"},
		{"a day without midnight", "@daily", "America/Sao_Paulo", "2018-11-03 12:00-03:00", "2018-11-04 01:00-02:00, 2018-11-05 00:00-02:00"},
		{"a change of half an hour", "15 2 * * *", "Australia/Lord_Howe", "2027-10-02 12:00+10:30", "2027-10-03 02:30+11:00, 2027-10-04 02:15+11:00"},
		{"across several changes", "0 12 29 2 *", "Europe/Berlin", "2096-03-01 00:00+01:00", "2104-02-29 12:00+01:00"},
		{"the last day of a leap year", "0 12 * * *", "Europe/Berlin", "2040-12-30 13:00+01:00", "2040-12-31 12:00+01:00, 2041-01-01 12:00+01:00"},
		{"either day field matches", "0 0 13 * fri", "", "2027-01-07 00:00+00:00", "2027-01-08 00:00+00:00, 2027-01-13 00:00+00:00"},
		{"7 is Sunday", "0 0 * * 7", "", "2027-01-01 00:00+00:00", "2027-01-03 00:00+00:00"},
	} {
		s, err := Parse(fsm.JobSchedule{Cron: tt.cron, Timezone: tt.zone})
		at, _ := time.Parse(layout, tt.from)
		if err != nil || at.IsZero() {
			t.Fatalf("%s: from %s: %v", tt.name, at, err)
		}
		for want := range strings.SplitSeq(tt.want, ", ") {
			if at = s.Next(at); at.In(s.zone).Format(layout) != want {
				t.Errorf("%s: got %s, want %s", tt.name, at.In(s.zone).Format(layout), want)
			}
		}
	}
}

func TestInvalidSchedules(t *testing.T) {
	for in, want := range map[fsm.JobSchedule]string{
		{Cron: ""}:                                    "invalid cron expression",
		{Cron: "* * * *"}:                             "invalid cron expression",
		{Cron: "61 * * * *"}:                          "invalid cron expression",
		{Cron: "*/0 * * * *"}:                         "invalid cron expression",
		{Cron: "*/90 * * * *"}:                        "invalid cron expression",
		{Cron: "@reboot"}:                             "invalid cron expression",
		{Cron: "0 0 30 2 *"}:                          "never matches any date",
		{Cron: "@every 5m"}:                           "@every are not supported",
		{Cron: "CRON_TZ=Asia/Tokyo 0 0 * * *"}:        "timezone key",
		{Cron: "@daily", Timezone: "Europe/Atlantis"}: "unknown time zone",
		{Cron: "@daily", Timezone: "Local"}:           "unknown time zone",
		{Cron: "@daily", Timezone: "localtime"}:       "unknown time zone",
	} {
		if _, err := Parse(in); errs.CodeOf(err) != errs.Invalid || !strings.Contains(err.Error()+errs.From(err).Hint, want) {
			t.Errorf("%+v: got %v, want %q", in, err, want)
		}
	}
}

func FuzzSchedule(f *testing.F) {
	f.Add("30 2 * * *", "Europe/Berlin", uint32(1_824_942_600))
	f.Add("*/5 * * * * *", "", uint32(0))
	f.Add("0 0 29 feb *", "Pacific/Apia", uint32(1_325_000_000))
	f.Fuzz(func(t *testing.T, expression, zone string, seconds uint32) {
		s, err := Parse(fsm.JobSchedule{Cron: expression, Timezone: zone})
		if err != nil {
			return
		}
		from := time.Unix(int64(seconds), 0)
		if next := s.Next(from); !next.IsZero() && !next.After(from) {
			t.Errorf("the time after %s is %s", from, next)
		}
	})
}
