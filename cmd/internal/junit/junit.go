// SPDX-License-Identifier: Apache-2.0

// Package junit writes test results in the XML format that CI systems display.
package junit

import (
	"encoding/xml"
	"os"
)

// Case is one test. If it has no Failure, Error or Skipped, it has passed.
type Case struct {
	Name    string   `xml:"name,attr"`
	Seconds float64  `xml:"time,attr"`
	Failure *Message `xml:"failure"`
	// Error is set if the test could not be judged.
	Error   *Message `xml:"error"`
	Skipped *Message `xml:"skipped"`
	// Notes are shown with any result.
	Notes string `xml:"system-out,omitempty"`
}

// Message says why a test has not passed.
type Message struct {
	Summary string `xml:"message,attr"`
	Details string `xml:",chardata"`
}

type testCase struct {
	Class string `xml:"classname,attr"`
	Case
}

type testSuite struct {
	Name     string     `xml:"name,attr"`
	Tests    int        `xml:"tests,attr"`
	Failures int        `xml:"failures,attr"`
	Errors   int        `xml:"errors,attr"`
	Skipped  int        `xml:"skipped,attr"`
	Seconds  float64    `xml:"time,attr"`
	Cases    []testCase `xml:"testcase"`
}

// Write replaces the file at path with one suite of cases.
func Write(path, name string, cases []Case) error {
	suite := testSuite{Name: name, Tests: len(cases)}
	for _, c := range cases {
		switch {
		case c.Failure != nil:
			suite.Failures++
		case c.Error != nil:
			suite.Errors++
		case c.Skipped != nil:
			suite.Skipped++
		}
		c.Seconds = roundToMilliseconds(c.Seconds)
		suite.Seconds = roundToMilliseconds(suite.Seconds + c.Seconds)
		suite.Cases = append(suite.Cases, testCase{name, c})
	}
	text, err := xml.MarshalIndent(struct {
		XMLName xml.Name  `xml:"testsuites"`
		Suite   testSuite `xml:"testsuite"`
	}{Suite: suite}, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(xml.Header+string(text)+"\n"), 0o666)
}

// roundToMilliseconds keeps a time from being written with an exponent, which some readers refuse.
func roundToMilliseconds(seconds float64) float64 { return float64(int64(seconds*1000+0.5)) / 1000 }
