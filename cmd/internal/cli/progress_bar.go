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

// Board is a block of lines that is redrawn in place on a terminal.
type Board struct {
	out   io.Writer
	drawn int
}

// NewBoard returns a board on standard error, or nil if that cannot be redrawn.
func (a *App) NewBoard() *Board {
	if !a.ErrScreen || a.JSON || a.dumbTerminal() {
		return nil
	}
	return &Board{out: a.Err}
}

// Draw replaces the board's lines. They must fit the height of the terminal.
func (b *Board) Draw(lines []string) {
	var text strings.Builder
	if b.drawn > 0 {
		fmt.Fprintf(&text, "\x1b[%dA\r\x1b[J", b.drawn)
	}
	for _, line := range lines {
		text.WriteString(wrapOff + Visible(strings.ReplaceAll(line, "\n", " ")) + wrapOn + "\n")
	}
	b.drawn = len(lines)
	fmt.Fprint(b.out, text.String())
}
