package projects

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/logs"
)

// logCursor is a client's position in a project's logs. For each node it holds the position of the last line of each
// recently active stream. Lines with equal timestamps are therefore delivered exactly once, wherever the client
// disconnects and whichever node it resumes through. The cursor does not advance for a node that is unreachable.
//
// Streams that have been idle for logMargin are dropped from the cursor, because otherwise it would grow with every
// deployment. Dropped and new streams resume at From. A line is skipped only if the node's clock is set back by more
// than logMargin.
type logCursor struct {
	Project string                 `json:"p"`
	Since   fsm.Time               `json:"s,omitempty"` // start time for nodes that are not in Nodes
	Nodes   map[string]*nodeCursor `json:"n,omitempty"`
}

type nodeCursor struct {
	From   fsm.Time            `json:"f"`
	Places map[string]logPlace `json:"s"` // keyed by stream
}

// logPlace is the position of a stream's last line and its time in milliseconds.
type logPlace struct {
	Place string `json:"p"`
	At    int64  `json:"a"`
}

const (
	logMargin = fsm.Time(10 * 60 * 1000)
	maxCursor = 64 << 10 // maximum length in bytes
)

func (k *logCursor) String() string {
	b, err := json.Marshal(k)
	if err != nil {
		panic(err) // cannot fail: the cursor holds only strings and numbers
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

func parseLogCursor(project, text string) (*logCursor, error) {
	var k logCursor
	b, err := base64.RawURLEncoding.DecodeString(text)
	bad := err != nil || len(text) > maxCursor || json.Unmarshal(b, &k) != nil || k.Project != project
	for _, n := range k.Nodes {
		bad = bad || n == nil
	}
	if bad {
		return nil, errs.New(errs.Invalid, "the cursor is not valid for these logs").WithField("cursor").
			WithHint("use the cursor from an earlier response or the id of the last event, or omit it")
	}
	return &k, nil
}

// pass advances the cursor past a line.
func (k *logCursor) pass(line logs.NodeLine, now time.Time) {
	n := k.Nodes[line.Node]
	if n == nil {
		n = &nodeCursor{From: k.Since}
		if k.Nodes == nil {
			k.Nodes = map[string]*nodeCursor{}
		}
		k.Nodes[line.Node] = n
	}
	if n.Places == nil {
		n.Places = map[string]logPlace{}
	}
	n.Places[line.Stream] = logPlace{Place: line.Place, At: int64(line.At)}
	// Cap the time at now, so that a line with a future timestamp does not cause later lines to be skipped.
	from := min(line.At, fsm.Time(now.UnixMilli())) - logMargin
	if from <= n.From {
		return
	}
	n.From = from
	maps.DeleteFunc(n.Places, func(_ string, p logPlace) bool { return fsm.Time(p.At) < from })
}

// after returns the time and the stream positions from which to read a node's logs.
func (k *logCursor) after(node string) (since fsm.Time, places map[string]string) {
	n := k.Nodes[node]
	if n == nil {
		return k.Since, nil
	}
	places = make(map[string]string, len(n.Places))
	for stream, place := range n.Places {
		places[stream] = place.Place
	}
	return n.From, places
}
