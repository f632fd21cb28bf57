package dashboard

import (
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
)

// deploymentLog is the output of a deployment's steps, and of its containers during the deployment.
type deploymentLog struct {
	Lines   []logRow
	Omitted int    // number of earlier lines omitted
	LogGone string // why the log is unavailable
	Cursor  string // cursor from which an open page continues reading; logEnd when the log is complete
}

const (
	logEnd         = "end"
	logGracePeriod = 30 * time.Second // how long lines may still arrive after a deployment finishes
)

// readLog reads the whole log, or only the new lines if the request has a cursor.
func (v *request) readLog(p *deploymentPage) error {
	in := logQuery{project: p.Project, deployment: p.ID, cursor: v.URL.Query().Get("cursor")}
	growing := !p.Status.Terminal() || v.now.Sub(p.FinishedAt.Std()) < logGracePeriod
	if in.cursor == logEnd {
		p.Cursor = logEnd
		return nil
	}
	var lines []api.LogLine
	var err error
	if growing || in.cursor != "" {
		p.Cursor, _, err = v.readLogs(in, maxParts, func(part api.ProjectLogs) error {
			lines = append(lines, part.Lines...)
			cut := max(0, len(lines)-shownLines)
			p.Omitted, lines = p.Omitted+cut, slices.Clone(lines[cut:])
			return nil
		})
	} else {
		var log api.Logs
		log, err = v.api.Logs(v.Context(), p.ID)
		p.Omitted = max(0, len(log.Lines)-shownLines)
		lines = log.Lines[p.Omitted:]
	}
	if !growing {
		p.Cursor = logEnd
	}
	if err != nil {
		if in.cursor != "" {
			return err // the page is already open and will retry with the same cursor
		}
		p.LogGone = strings.TrimSpace(errs.From(err).Message)
	}
	p.Lines = logRows(lines, nil, "")
	return nil
}
