package stream

import (
	"testing"

	"github.com/coder/websocket"

	"kontiki/api"
	"kontiki/errs"
)

func FuzzParse(f *testing.F) {
	for _, data := range []string{"", "\x00", "\x01out", "\x03", `{"type":"resize","size":{"rows":-1}}`, `{"type":"start"}`, "null"} {
		f.Add(true, []byte(data))
		f.Add(false, []byte(data))
	}
	f.Fuzz(func(t *testing.T, text bool, data []byte) {
		kind := websocket.MessageBinary
		if text {
			kind = websocket.MessageText
		}
		frame, err := parse(kind, data)
		if err != nil && errs.CodeOf(err) != errs.Invalid || err == nil && (text != (frame.Message != nil) || frame.Stream > api.ExecStderr || len(frame.Data) > api.ExecMaxData) {
			t.Errorf("got %+v, %v", frame, err)
		}
	})
}
