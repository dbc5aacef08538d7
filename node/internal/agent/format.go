// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"context"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// earlierAnnouncements returns the broker's range in the terms of instances without format versions.
func (a *Agent) earlierAnnouncements() (elects, grows bool) {
	return a.cfg.Formats.Max >= control.FormatElections, a.cfg.Formats.Max >= control.FormatTransactions
}

// reportFormats adds to a heartbeat what the control plane needs to raise the format version.
func (a *Agent) reportFormats(r *brokerapi.Report) {
	r.Formats = a.cfg.Formats
	r.Elects, r.Grows = a.earlierAnnouncements()
	if a.cfg.RecordedFormat != nil {
		r.RecordedFormat = a.cfg.RecordedFormat()
	}
	// An instance that is down keeps its last range, so that restarting it does not release its hold.
	for _, in := range a.instances() {
		last := in.contact.Load()
		r.Instances = append(r.Instances, brokerapi.Instance{
			URL: in.url, Responded: !last.sent.IsZero(), Formats: last.formats,
			Silence: new(time.Since(cmp.Or(last.sent, in.added))),
		})
	}
}

// CheckFormat returns an error unless every instance is known to support a version.
func (a *Agent) CheckFormat(needed control.Format) error {
	var r brokerapi.Report
	a.reportFormats(&r)
	if r.RecordedFormat >= needed { // the catalog refuses instances without it
		return nil
	}
	for _, in := range r.Instances {
		switch {
		case !in.Responded:
			return code.New(code.Unavailable, "the control plane at %s has not responded: start it", in.URL)
		case in.Formats.Max >= needed:
		case in.Formats.Held:
			return code.New(code.Unsupported, "the control plane at %s has max_format set to %d", in.URL, in.Formats.Max)
		default:
			return code.New(code.Unsupported, "the control plane at %s runs an earlier release: upgrade it", in.URL)
		}
	}
	return nil
}

// EnableRouting asks the control plane for the format version that permits calls and groups with a filter.
func (a *Agent) EnableRouting(ctx context.Context) error {
	if err := a.CheckFormat(control.FormatGroupFilters); err != nil { // an earlier release lacks the route
		return code.New(code.From(err).Code, "a group's filter or a call needs format version %d, but %s", control.FormatGroupFilters, code.From(err).Message)
	}
	return a.anyInstance(func(in *instance) error {
		return a.call(ctx, in, brokerapi.RoutingPath, a.catalog.position(), struct{}{}, nil)
	})
}

// NeedFormat asks the control plane for a format version that release 0.10 lacks. The action names the feature.
func (a *Agent) NeedFormat(ctx context.Context, needed control.Format, action string) error {
	return a.askForFormat(ctx, brokerapi.NeedFormatRequest{Version: needed, Action: action})
}

// PreviewFormat returns the error of [Agent.NeedFormat] if a process lacks the version. It changes nothing.
func (a *Agent) PreviewFormat(ctx context.Context, needed control.Format, action string) error {
	return a.askForFormat(ctx, brokerapi.NeedFormatRequest{Version: needed, Action: action, DryRun: true})
}

func (a *Agent) askForFormat(ctx context.Context, request brokerapi.NeedFormatRequest) error {
	if err := a.CheckFormat(request.Version); err != nil { // an earlier release lacks the route
		return code.New(code.From(err).Code, "%s needs format version %d, but %s", request.Action, request.Version, code.From(err).Message)
	}
	return a.anyInstance(func(in *instance) error {
		return a.call(ctx, in, brokerapi.NeedFormatPath, a.catalog.position(), request, nil)
	})
}
