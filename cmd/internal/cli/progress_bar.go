package cli

import (
	"fmt"
	"io"
	"strings"
)

// Bar is a progress bar that is redrawn in place on a terminal. Without a terminal, or on a dumb one, it draws nothing.
type Bar struct {
	out   io.Writer // nil if no bar is drawn
	drawn bool
}

// NewBar returns a progress bar on standard error.
func (a *App) NewBar() *Bar {
	if !a.Terminal || a.JSON || a.dumbTerminal() {
		return &Bar{}
	}
	return &Bar{out: a.Err}
}

const barWidth = 24

// Line wrapping is turned off while the bar is drawn, because a wrapped line cannot be redrawn in place.
const (
	wrapOff = "\x1b[?7l"
	wrapOn  = "\x1b[?7h"
)

// Draw shows the percentage and the current activity.
func (b *Bar) Draw(percent int, what string) {
	if b.out == nil {
		return
	}
	full := min(max(percent, 0), 100) * barWidth / 100
	fmt.Fprintf(b.out, "\r\x1b[K"+wrapOff+"[%s%s] %3d %%  %s"+wrapOn, strings.Repeat("#", full), strings.Repeat("-", barWidth-full), percent, what)
	b.drawn = true
}

// Clear erases the bar, so that a permanent line can be printed.
func (b *Bar) Clear() {
	if b.drawn {
		fmt.Fprint(b.out, "\r\x1b[K")
		b.drawn = false
	}
}
