// SPDX-License-Identifier: Apache-2.0

package report

import (
	"fmt"
	"image/color"
	"io"
	"math"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"

	"margay.dev/bench/internal/table"
)

// transports are the plot's two series. They differ in shape as well as color.
var transports = [2]struct {
	name  string
	shift float64
	style draw.GlyphStyle
}{
	{"QUIC", 0.17, draw.GlyphStyle{Color: color.RGBA{G: 0x72, B: 0xb2, A: 0xff}, Radius: 3, Shape: draw.CircleGlyph{}}},
	{"TLS", -0.17, draw.GlyphStyle{Color: color.RGBA{R: 0xd5, G: 0x5e, A: 0xff}, Radius: 3, Shape: draw.BoxGlyph{}}},
}

// Plot draws every comparison as SVG: the median and range of its ratio for each transport.
func (r *Report) Plot(w io.Writer) error {
	p, lines := newPlot(), 0
	var labels plot.ConstantTicks
	for _, s := range r.Rows {
		for i, c := range s.Compared {
			label := "vs " + s.Rival(c)
			if i == 0 || c.What != s.Compared[i-1].What {
				label = c.What + " · " + label
				lines++
			}
			lines += 2
			y := -float64(lines) / 2 // half a line separates two kinds of work
			labels = append(labels, plot.Tick{Value: y, Label: label})
			for k, ratio := range []table.Spread{c.QUICRatio, c.TLSRatio} {
				addRatio(p, ratio, y+transports[k].shift, transports[k].style)
			}
		}
	}
	p.Y.Tick.Marker = labels
	p.Add(&plotter.Line{XYs: plotter.XYs{{X: 1, Y: 0.7}, {X: 1, Y: -float64(lines)/2 - 1}}, LineStyle: plotter.DefaultLineStyle})
	p.X.Min, p.X.Max = min(0.45, p.X.Min*0.9), max(2.2, p.X.Max*1.1)
	canvas := vgsvg.New(10*vg.Inch, vg.Length(lines)*7+1.2*vg.Inch)
	p.Draw(draw.New(canvas))
	var svg strings.Builder
	if _, err := canvas.WriteTo(&svg); err != nil {
		return err
	}
	// Labels are positioned for Liberation Sans. Arial and Helvetica have the same widths.
	_, err := io.WriteString(w, strings.ReplaceAll(svg.String(), "Liberation Sans", "Liberation Sans,Arial,Helvetica,sans-serif"))
	return err
}

func newPlot() *plot.Plot {
	p := plot.New()
	p.Title.Text = "Margay's rate relative to the other system (median and range)"
	p.X.Scale, p.X.Tick.Marker = plot.LogScale{}, multiples{}
	p.Y.Width, p.Y.Tick.Length, p.Y.Padding, p.Title.Padding, p.Legend.Top = 0, 0, 15, 8, true
	p.Y.Label.Text = " " // a left margin
	for _, style := range []*draw.TextStyle{&p.Title.TextStyle, &p.X.Tick.Label, &p.Y.Tick.Label, &p.Legend.TextStyle} {
		style.Font.Variant, style.Font.Size = "Sans", 10
	}
	grid := plotter.NewGrid()
	grid.Horizontal.Color, grid.Vertical.Color = color.Gray{Y: 0xc8}, color.Gray{Y: 0xc8}
	p.Add(grid)
	for _, t := range transports {
		p.Legend.Add(t.name, &plotter.Scatter{GlyphStyle: t.style})
	}
	return p
}

func addRatio(p *plot.Plot, ratio table.Spread, y float64, style draw.GlyphStyle) {
	if ratio.Min <= 0 { // not measured, or outside a logarithmic axis
		return
	}
	p.Add(
		&plotter.Line{XYs: plotter.XYs{{X: ratio.Min, Y: y}, {X: ratio.Max, Y: y}}, Color: style.Color, Width: 1.5},
		&plotter.Scatter{XYs: plotter.XYs{{X: ratio.Median, Y: y}}, GlyphStyle: style},
	)
}

// multiples puts ticks at powers of two. The library's logarithmic ticks are powers of ten, and the
// range may contain none.
type multiples struct{}

func (multiples) Ticks(low, high float64) []plot.Tick {
	var t []plot.Tick
	for e := math.Floor(math.Log2(low)); e <= math.Ceil(math.Log2(high)); e++ {
		if v := math.Exp2(e); v >= low && v <= high {
			t = append(t, plot.Tick{Value: v, Label: fmt.Sprintf("%gx", v)})
		}
	}
	return t
}
