package dashboard

import (
	"fmt"
	"strings"

	"kontiki/api"
	"kontiki/internal/base/bytesize"
)

// chart is a current value and its history for the last hour.
type chart struct {
	Now   string // current value; "?" if there is no sample from the last minute
	Peak  string // peak in the last hour; "" if never measured
	Parts []segment
}

// segment is a run of consecutive minutes that all have samples, or all have none.
type segment struct {
	Gap      bool
	From, To string // x coordinates
	Width    string
	Line     string // SVG path data, in the chart's 59 by 24 units
}

// chartHeight is the chart's height, and chartWidth is the x coordinate of the last minute.
const chartHeight, chartWidth = 24, api.UsageMinutes - 1

// draw builds a chart. Values above top are clipped.
func draw(m api.Measured, top float64, format func(float64) string) chart {
	c := chart{Now: "?"}
	if m.Now != nil {
		c.Now = format(*m.Now)
	}
	if m.Max != nil {
		c.Peak = format(*m.Max)
	}
	for i := 0; i < len(m.Series); {
		end := i
		for end+1 < len(m.Series) && (m.Series[end+1] == nil) == (m.Series[i] == nil) {
			end++
		}
		c.Parts = append(c.Parts, segmentOf(m.Series, i, end, top))
		i = end + 1
	}
	return c
}

func segmentOf(series []*float64, first, last int, top float64) segment {
	if series[first] == nil { // a gap spans from the previous sample to the next
		from, to := max(first-1, 0), min(last+1, chartWidth)
		return segment{Gap: true, From: fmt.Sprint(from), To: fmt.Sprint(to), Width: fmt.Sprint(to - from)}
	}
	from, line := fmt.Sprint(first), ""
	for i := first; i <= last; i++ {
		y := chartHeight * (1 - min(*series[i]/top, 1))
		if first == last { // draw a single sample as a short line
			from = fmt.Sprint(max(float64(i)-0.5, 0))
			line = fmt.Sprintf("%s %.1f", from, y)
		}
		line += fmt.Sprintf(" %d %.1f", i, y)
	}
	return segment{From: from, To: fmt.Sprint(last), Line: strings.TrimSpace(line)}
}

// emptyChart returns a chart without data.
func emptyChart() chart {
	return draw(api.Measured{Series: make([]*float64, api.UsageMinutes)}, 1, nil)
}

// drawCPU draws CPU usage in percent. The chart is scaled to the CPU limit or, if there is no limit, to the whole
// machine or one core.
func drawCPU(m api.Measured) chart {
	top := m.Limit
	if top == 0 {
		top = 100
		if m.Max != nil {
			top = max(top, *m.Max)
		}
	}
	return draw(m, top, func(v float64) string { return fmt.Sprintf("%.0f %%", v) })
}

// drawMemory draws memory usage in bytes. The chart is scaled to the memory limit or, if there is no limit, to slightly
// above the peak.
func drawMemory(m api.Measured) chart {
	top := m.Limit
	if top == 0 && m.Max != nil {
		top = 1.25 * *m.Max
	}
	c := draw(m, max(top, 1), func(v float64) string { return formatMemory(v, 0) })
	if m.Now != nil {
		c.Now = formatMemory(*m.Now, m.Limit)
	}
	return c
}

// formatMemory formats memory usage and its limit (0 for none) in the binary units that limits use.
func formatMemory(used, limit float64) string {
	number, unit := bytesize.Compact(used)
	if limit == 0 {
		return number + " " + unit
	}
	most, of := bytesize.Compact(limit)
	if unit == of {
		return number + " of " + most + " " + of
	}
	return number + " " + unit + " of " + most + " " + of
}
