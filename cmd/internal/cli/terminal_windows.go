package cli

import (
	"bytes"
	"cmp"
	"io"
	"os"
	"syscall"
	"time"
	"unicode/utf16"

	"github.com/mattn/go-isatty"
	"golang.org/x/sys/windows"
)

// ForwardedSignals has the names of the signals that kontiki exec forwards. Go reports a closed console as SIGTERM.
var ForwardedSignals = map[os.Signal]string{syscall.SIGINT: "INT", syscall.SIGTERM: "TERM"}

// PrepareConsole makes the console interpret escape sequences. A legacy console cannot, and is treated as TERM=dumb.
func PrepareConsole(env *Env) (restore func()) {
	env.Mintty = isatty.IsCygwinTerminal(os.Stdin.Fd())
	restoreOut, outOK := setConsoleMode(os.Stdout, windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING, 0)
	restoreErr, errOK := setConsoleMode(os.Stderr, windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING, 0)
	if !outOK || !errOK {
		env.Getenv = func(key string) string {
			if key == "TERM" {
				return "dumb"
			}
			return os.Getenv(key)
		}
	}
	return func() { restoreErr(); restoreOut() }
}

// setConsoleMode sets and clears mode flags if f is a console. ok is false if the console rejects them.
func setConsoleMode(f *os.File, set, unset uint32) (restore func(), ok bool) {
	console := windows.Handle(f.Fd())
	var old uint32
	if windows.GetConsoleMode(console, &old) != nil {
		return func() {}, true
	}
	err := windows.SetConsoleMode(console, old&^unset|set)
	return func() { _ = windows.SetConsoleMode(console, old) }, err == nil // restoring fails only if the console is gone
}

// NotifyResize returns a channel that receives a value when the terminal may have been resized. Windows has no signal
// for that, so the size is polled.
func NotifyResize() (changed <-chan time.Time, stop func()) {
	ticker := time.NewTicker(250 * time.Millisecond)
	return ticker.C, ticker.Stop
}

// MakeRaw makes the console pass on every key as it is typed, and treat a line feed as a Linux terminal does.
func MakeRaw(keyboard *os.File) (restore func()) {
	restoreIn, _ := setConsoleMode(keyboard, 0, windows.ENABLE_ECHO_INPUT|windows.ENABLE_LINE_INPUT|windows.ENABLE_PROCESSED_INPUT)
	setConsoleMode(keyboard, windows.ENABLE_VIRTUAL_TERMINAL_INPUT, 0) // arrow keys; separate, because a legacy console rejects it
	restoreOut, _ := setConsoleMode(os.Stdout, windows.DISABLE_NEWLINE_AUTO_RETURN, 0)
	return func() { restoreOut(); restoreIn() }
}

// RawInput returns the keys that are typed on a terminal in raw mode.
func RawInput(keyboard *os.File) io.Reader {
	return &consoleKeys{console: windows.Handle(keyboard.Fd())}
}

// consoleKeys reads a console as UTF-8. Package os does too, but treats Ctrl-Z as the end of the input.
type consoleKeys struct {
	console windows.Handle
	units   []uint16 // the first half of a surrogate pair, if the last read ended with one
	text    bytes.Buffer
}

func (k *consoleKeys) Read(b []byte) (int, error) {
	for k.text.Len() == 0 {
		var units [1024]uint16
		var n uint32
		if err := windows.ReadConsole(k.console, &units[0], uint32(len(units)), &n, nil); err != nil || n == 0 {
			return 0, cmp.Or(err, io.EOF)
		}
		k.units = append(k.units, units[:n]...)
		complete := len(k.units)
		if last := units[n-1]; 0xd800 <= last && last < 0xdc00 {
			complete--
		}
		k.text.WriteString(string(utf16.Decode(k.units[:complete])))
		k.units = k.units[complete:]
	}
	return k.text.Read(b)
}
