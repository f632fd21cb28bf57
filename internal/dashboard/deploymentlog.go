package dashboard

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
)

// deploymentLog is what the steps of a version wrote, and its containers while it was deployed.
type deploymentLog struct {
	Lines   []logRow
	Cut     int    // lines of the log before those
	LogGone string // why the log is not there
	Cursor  string // where a page that is open asks on; logEnd when nothing more will come
}

const (
	logEnd    = "end"
	lastLines = 30 * time.Second // after a version has come to its end, within which its last lines come
)

// readLog reads the whole log, or for a page that is open only what is new in it.
func (v *visit) readLog(p *deploymentPage) error {
	in := logQuery{project: p.Project, deployment: p.ID, cursor: v.URL.Query().Get("cursor")}
	grows := !p.Status.Terminal() || v.now.Sub(p.FinishedAt.Std()) < lastLines
	if in.cursor == logEnd {
		p.Cursor = logEnd
		return nil
	}
	var lines []api.LogLine
	var err error
	if grows || in.cursor != "" {
		p.Cursor, _, err = v.readLogs(in, maxParts, func(part api.ProjectLogs) error {
			lines = append(lines, part.Lines...)
			cut := max(0, len(lines)-shownLines)
			p.Cut, lines = p.Cut+cut, slices.Clone(lines[cut:])
			return nil
		})
	} else {
		var log api.Logs
		err = v.ask.get("/api/deployments/"+url.PathEscape(p.ID)+"/logs", nil, &log)
		p.Cut = max(0, len(log.Lines)-shownLines)
		lines = log.Lines[p.Cut:]
	}
	if !grows {
		p.Cursor = logEnd
	}
	if err != nil {
		if in.cursor != "" {
			return err // the page that is open asks again
		}
		p.LogGone = strings.TrimSpace(errs.From(err).Message)
	}
	p.Lines = logRows(lines, nil, "")
	return nil
}
