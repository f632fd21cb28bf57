package dashboard

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// trafficSection holds the charts of a project's requests. Coordinates are percentages of the plot area.
type trafficSection struct {
	Range   api.TrafficRange
	Charts  []trafficChart
	Ticks   []chartLabel // the time axis
	Markers []chartMarker
	Width   string // width of one interval
	Notes   []string
}

// trafficChart is one chart, with a summary value for the whole time range.
type trafficChart struct {
	Title, Value, Detail string
	Top, Middle          string // labels of the value axis; "" if there is no data
	Series               []chartSeries
	Readouts             []chartLabel // tooltips, shown when the pointer is over an interval
}

type chartSeries struct{ Name, Class, Path string }

type chartLabel struct{ X, Text string }

// chartMarker marks when a deployment went live.
type chartMarker struct {
	X          string
	Deployment fsm.Deployment
	Labeled    bool // there is room to show the deployment's number
}

// loadTraffic starts to read the project's traffic, which involves every node. The returned function waits for the result.
func (v *request) loadTraffic() func() (api.Traffic, error) {
	period := api.TrafficHour
	if v.URL.Query().Get("range") == string(api.TrafficDay) {
		period = api.TrafficDay
	}
	a := v.server.client(v.Request, v.api.token)
	var traffic api.Traffic
	done := make(chan error, 1)
	go func() {
		var err error
		traffic, err = a.Traffic(v.Context(), v.project(), period)
		done <- err
	}()
	return func() (api.Traffic, error) {
		err := <-done
		return traffic, err
	}
}

// trafficSectionOf draws the charts. Deployments are sorted newest first.
func trafficSectionOf(t api.Traffic, err error, deployments []fsm.Deployment) *trafficSection {
	if err != nil {
		return &trafficSection{Notes: []string{"Cannot load the charts: " + errs.From(err).Message + "."}}
	}
	start, span := t.Points[0].At, float64(t.Step)*float64(len(t.Points))
	x := func(at fsm.Time) float64 { return 100 * float64(at-start) / span }
	s := &trafficSection{Range: t.Range, Width: percent(100 / float64(len(t.Points))), Charts: []trafficChart{requestChart(t), errorChart(t), latencyChart(t)}}
	for _, p := range t.Points {
		if at := x(p.At); p.At%fsm.Time(span/4) == 0 && at > 4 && at < 96 {
			s.Ticks = append(s.Ticks, chartLabel{percent(at), p.At.Std().Format("15:04")})
		}
	}
	lastLine, lastLabel := math.Inf(1), math.Inf(1)
	for _, d := range deployments {
		if d.Status != fsm.StatusActive && d.Status != fsm.StatusSuperseded || d.EndedAt() < start {
			continue
		}
		at := min(x(d.EndedAt()), 100)
		if lastLine-at < 1 { // the lines would overlap
			continue
		}
		lastLine = at
		m := chartMarker{X: percent(at), Deployment: d, Labeled: lastLabel-at > 12}
		if m.Labeled {
			lastLabel = at
		}
		s.Markers = append(s.Markers, m)
	}
	for _, node := range slices.SortedFunc(maps.Keys(t.Unknown), compareNodes) {
		s.Notes = append(s.Notes, fmt.Sprintf("Requests to %s are not included: %s.", node, t.Unknown[node]))
	}
	if t.CompleteSince != 0 {
		s.Notes = append(s.Notes, "Data before "+t.CompleteSince.Std().Format("15:04")+" UTC may be incomplete because a node was started at that time.")
	}
	return s
}

func percent(v float64) string { return strconv.FormatFloat(v, 'f', 2, 64) + "%" }

// newTrafficChart returns a chart with its value axis and readouts, and the value at the top of the axis.
func newTrafficChart(t api.Traffic, highest func(api.TrafficPoint) float64, format func(float64) string, readout func(api.TrafficPoint) string) (c trafficChart, top float64) {
	for i, p := range t.Points {
		if top = max(top, highest(p)); p.Requests > 0 {
			c.Readouts = append(c.Readouts, chartLabel{percent(100 * float64(i) / float64(len(t.Points))), p.At.Std().Format("15:04") + " · " + readout(p)})
		}
	}
	if top = axisTop(top); t.Total.Requests > 0 {
		c.Top, c.Middle = format(top), format(top/2)
	}
	return c, top
}

// axisTop returns the smallest round, even number that is at least v.
func axisTop(v float64) float64 {
	for unit := 1.0; ; unit *= 10 {
		for _, step := range []float64{2, 4, 6, 10} {
			if step*unit >= v {
				return step * unit
			}
		}
	}
}

func requestChart(t api.Traffic) trafficChart {
	requests := func(p api.TrafficPoint) float64 { return float64(p.Requests) }
	c, top := newTrafficChart(t, requests, formatCount, func(p api.TrafficPoint) string { return count(int(p.Requests), "request", "requests") })
	c.Title, c.Value, c.Detail = "Requests", formatCount(requests(t.Total)), "total"
	unit := "per minute"
	if step := t.Step.Std(); step > time.Minute {
		unit = fmt.Sprintf("per %.0f minutes", step.Minutes())
	}
	c.Series = []chartSeries{{unit, "bars primary", barPath(t.Points, top, requests)}}
	return c
}

func errorChart(t api.Traffic) trafficChart {
	server := func(p api.TrafficPoint) float64 { return float64(p.ServerErrors) }
	both := func(p api.TrafficPoint) float64 { return float64(p.ServerErrors + p.ClientErrors) }
	c, top := newTrafficChart(t, both, formatCount, func(p api.TrafficPoint) string {
		return fmt.Sprintf("4xx: %d · 5xx: %d", p.ClientErrors, p.ServerErrors)
	})
	c.Title, c.Value, c.Detail = "Errors", "–", "5xx rate"
	switch rate := 100 * server(t.Total) / float64(t.Total.Requests); {
	case rate > 0 && rate < 0.1:
		c.Value = "< 0.1%"
	case t.Total.Requests > 0:
		c.Value = strings.TrimSuffix(fmt.Sprintf("%.1f", rate), ".0") + "%"
	}
	c.Series = []chartSeries{{"4xx", "bars client-errors", barPath(t.Points, top, both)}, {"5xx", "bars server-errors", barPath(t.Points, top, server)}}
	return c
}

func latencyChart(t api.Traffic) trafficChart {
	p50 := func(p api.TrafficPoint) float64 { return p.P50 }
	p95 := func(p api.TrafficPoint) float64 { return p.P95 }
	c, top := newTrafficChart(t, p95, formatLatency, func(p api.TrafficPoint) string {
		return "p50: " + formatLatency(p.P50) + " · p95: " + formatLatency(p.P95)
	})
	c.Title, c.Value, c.Detail = "Latency", "–", "p95"
	if t.Total.Requests > 0 {
		c.Value = formatLatency(t.Total.P95)
	}
	c.Series = []chartSeries{{"p50", "line median", linePath(t.Points, top, p50)}, {"p95", "line primary", linePath(t.Points, top, p95)}}
	return c
}

// barPath returns SVG path data with one bar per point. A value above zero is always visible.
func barPath(points []api.TrafficPoint, top float64, value func(api.TrafficPoint) float64) string {
	var path strings.Builder
	width := 100 / float64(len(points))
	for i, p := range points {
		if v := value(p); v > 0 {
			fmt.Fprintf(&path, "M%.2f 100v-%.1fh%.2fV100Z", (float64(i)+.12)*width, max(100*v/top, 1.5), .76*width)
		}
	}
	return path.String()
}

// linePath returns SVG path data for a line that has gaps where there were no requests. A single point is drawn as a dot.
func linePath(points []api.TrafficPoint, top float64, value func(api.TrafficPoint) float64) string {
	var path strings.Builder
	for i, p := range points {
		x, y := 100*(float64(i)+.5)/float64(len(points)), 100-100*value(p)/top
		switch {
		case p.Requests == 0:
		case i == 0 || points[i-1].Requests == 0:
			fmt.Fprintf(&path, "M%.2f %.1fh.8", x-.4, y)
		default:
			fmt.Fprintf(&path, "L%.2f %.1f", x, y)
		}
	}
	return path.String()
}

// formatCount formats a number with at most one decimal, such as 950 or 1.2k.
func formatCount(n float64) string {
	unit := ""
	for _, next := range []string{"k", "M", "B"} {
		if n >= 999.95 {
			n, unit = n/1000, next
		}
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", n), ".0") + unit
}

func formatLatency(ms float64) string {
	switch second := float64(time.Second.Milliseconds()); {
	case ms >= second:
		return formatCount(ms/second) + " s"
	case ms >= 10:
		return fmt.Sprintf("%.0f ms", ms)
	}
	return formatCount(ms) + " ms"
}
