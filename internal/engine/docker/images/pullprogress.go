package images

import (
	"fmt"
	"strings"

	"kontiki/internal/engine/docker/daemon"
)

// pullProgress turns the engine's per-layer pull messages into log lines and an overall percentage.
type pullProgress struct {
	progress   func(line string, percent int)
	layers     map[string]*layer
	lastLogged int  // the last percentage that was logged
	done       bool // whether the pull has finished; the containerd store may not report that for each layer
}

type layer struct {
	status      string
	done, total int64 // bytes of the download, then of the extraction
	fetched     bool
	finished    bool
}

func (p *pullProgress) message(m daemon.Message) {
	if m.Status == "" {
		return
	}
	if m.ID == "" || strings.HasPrefix(m.Status, "Pulling from ") { // a message about the whole image
		p.done = p.done || strings.HasPrefix(m.Status, "Status: ")
		p.progress(m.Status, p.percent())
		return
	}
	if p.layers == nil {
		p.layers = map[string]*layer{}
	}
	l := p.layers[m.ID]
	if l == nil {
		l = &layer{}
		p.layers[m.ID] = l
	}
	l.progress(m)
	percent := p.percent()
	switch {
	case l.status != m.Status:
		l.status = m.Status
		p.progress(m.ID+": "+m.Status, percent)
	case percent >= p.lastLogged+10:
		p.progress(fmt.Sprintf("%d%% pulled", percent), percent)
	default:
		return
	}
	p.lastLogged = percent
}

func (l *layer) progress(m daemon.Message) {
	if m.Progress.Total > 0 {
		l.done, l.total = m.Progress.Current, m.Progress.Total
	}
	switch m.Status {
	case "Download complete", "Extracting":
		l.fetched = true
	case "Pull complete", "Already exists":
		l.fetched, l.finished = true, true
	}
}

// percent weights all layers equally, and counts a layer's download as three quarters of its work.
func (p *pullProgress) percent() int {
	if p.done {
		return 100
	}
	sum := 0.0
	for _, l := range p.layers {
		part := 0.0
		if l.total > 0 {
			part = float64(l.done) / float64(l.total)
		}
		switch {
		case l.finished:
			sum += 1
		case l.status == "Extracting":
			sum += 0.75 + 0.25*part
		case l.fetched:
			sum += 0.75
		default:
			sum += 0.75 * part
		}
	}
	if len(p.layers) == 0 {
		return 0
	}
	return min(100, int(100*sum/float64(len(p.layers))))
}
