package dump

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

// printing is a command that discards its input, and succeeds with the given output.
type printing struct {
	engine.Process
	output string
	input  chan struct{} // closed at the end of the input
}

func (p printing) Write(b []byte) (int, error) { return len(b), nil }
func (p printing) CloseWrite() error           { close(p.input); return nil }
func (p printing) Close() error                { return nil }

func (p printing) Wait(_ context.Context, stdout, _ io.Writer) (int, error) {
	if p.input != nil {
		<-p.input
	}
	_, err := io.WriteString(stdout, p.output)
	return 0, err
}

func TestAnImportKeepsWhatWasWrittenWhileItWaitedForASnapshot(t *testing.T) {
	stepName := regexp.MustCompile(`step_(\w+) "\$@"$`)
	for _, written := range []int{0, 1} {
		keys, switched := 0, false
		s := Server{Engine: fsm.EngineRedis, Log: io.Discard, LockSwitch: func(context.Context) (func(), error) {
			keys = written
			return func() {}, nil
		}}
		s.Start = func(_ context.Context, c api.ExecCommand) (engine.Process, error) {
			var p printing
			if c.Stdin {
				p.input = make(chan struct{})
			}
			switch stepName.FindStringSubmatch(c.Args[2])[1] {
			case "count":
				p.output = fmt.Sprintln(keys, keys)
			case "load":
				p.output = "5 5"
			case "switch":
				switched = true
			}
			return p, nil
		}
		_, err := s.Import(t.Context(), false, func() (io.Reader, error) { return strings.NewReader("REDIS0011\xfa"), nil }, nil)
		if switched != (written == 0) || (err == nil) != switched {
			t.Errorf("with %d new keys: switched: %t; error: %v", written, switched, err)
		}
	}
}
