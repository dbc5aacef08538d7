// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func TestFloodIsBoundedAndCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond, flood, seconds = 100_000, "flood", 2
		var out bytes.Buffer
		l := New(slog.New(slog.NewJSONHandler(&out, nil)))
		logger := l.Logger()
		for range seconds {
			for range perSecond {
				logger.Warn(flood)
			}
			logger.Error("rare")
			time.Sleep(Period + time.Second)
		}
		for range Burst + 1 { // only Close can report the last one
			logger.Warn(flood)
		}
		l.Close()

		lines, suppressed := map[string]int{}, 0
		for text := range bytes.Lines(out.Bytes()) {
			var line struct {
				Msg   string
				Count int
			}
			if err := json.Unmarshal(text, &line); err != nil {
				t.Fatal(err)
			}
			lines[line.Msg]++
			suppressed += line.Count
		}
		if want := seconds*(perSecond-Burst) + 1; lines[flood] != (seconds+1)*Burst || lines["rare"] != seconds || suppressed != want {
			t.Errorf("got the lines %v and %d suppressed ones, want %d", lines, suppressed, want)
		}
	})
}

func TestDefaultLoggerMayBeSetLater(t *testing.T) {
	logger := New(nil).Logger()
	var out bytes.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&out, nil)))
	logger.With("a", 1).Warn("late")
	if !bytes.Contains(out.Bytes(), []byte("msg=late a=1")) {
		t.Errorf("the default logger got %q", &out)
	}
}
