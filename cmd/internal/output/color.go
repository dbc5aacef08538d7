// SPDX-License-Identifier: Apache-2.0

package output

const (
	red   = "31"
	green = "32"
	bold  = "1"
	dim   = "2"
)

func (p *Printer) paint(on bool, style, s string) string {
	if !on {
		return s
	}
	return p.mark + "\x1b[" + style + "m" + s + p.mark + "\x1b[0m"
}

func (p *Printer) paintErr(style, s string) string {
	return p.paint(p.streams.Color && p.streams.ErrTerminal, style, s)
}

func (p *Printer) paintOut(style, s string) string {
	return p.paint(p.streams.Color && p.streams.OutTerminal, style, s)
}

// Bold emphasizes s. Like the other styles, it returns s unchanged unless colors are shown. The
// result is only for the text methods of this printer.
func (p *Printer) Bold(s string) string { return p.paintOut(bold, s) }

// Dim styles secondary information.
func (p *Printer) Dim(s string) string { return p.paintOut(dim, s) }

// Good styles a success.
func (p *Printer) Good(s string) string { return p.paintOut(green, s) }

// Bad styles a failure.
func (p *Printer) Bad(s string) string { return p.paintOut(red, s) }
