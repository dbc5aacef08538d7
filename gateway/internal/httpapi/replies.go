// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	// maxAwaitedTickets is the most tickets in one request, and maxTicketBytes the longest with its JSON punctuation.
	maxAwaitedTickets = 10_000
	maxTicketBytes    = 80

	callOperation  = "call-queue"
	replyOperation = "get-reply"
	awaitOperation = "await-replies"

	stateReplied = "replied"
	stateAcked   = "acked"

	// lastErrorPatience is how long a call whose wait has ended asks for its last error.
	lastErrorPatience = 500 * time.Millisecond
)

// Calling holds the parameters that make a record a call.
type Calling struct {
	KeepReply string `query:"keep_reply" doc:"Makes the record a call, whose outcome is kept for this time: 1s to 30d. The default for a call is 1m"`
	ReplyFrom string `query:"reply_from" doc:"Makes the record a call, and names the group that replies. It is required if several would receive the record"`

	ReplyWithin string `query:"reply_within" doc:"Makes the record a call that the replying group does not start after this time. Unlike a ttl, it binds no other group"`
}

type callInput struct {
	LogPath
	Sequenced
	RecordParameters
	Wait           string `query:"wait" default:"20s" doc:"Time to wait for the outcome, up to 60s. Without a ttl, it is also the default reply_within; ttl=0s sets neither. A wait of 0s requires one of them"`
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"255" doc:"A repeat within the log's dedup window stores nothing, and waits for the first call"`
}

type replyInput struct {
	LogPath
	Ticket string `query:"ticket" required:"true" doc:"From the response to the push or call. SHARD/OFFSET@any names whichever call now has that id"`
	Wait   string `query:"wait" default:"0s" doc:"Time to wait while the call is pending, up to 60s"`
}

type awaitInput struct {
	LogPath
	Wait string `query:"wait" default:"20s" doc:"Time to wait for the first outcome, up to 60s"`
}

type callOutcome struct {
	ID       string                   `json:"id" doc:"SHARD/OFFSET"`
	Ticket   string                   `json:"ticket" doc:"Names the call in a request for its outcome"`
	State    string                   `json:"state,omitempty" enum:"replied,acked,pending,rejected,failed,expired,cancelled,lost" doc:"All but pending are final. An acked call has no reply, and a failed one has used its last attempt"`
	Value    *string                  `json:"value,omitempty" doc:"The reply, if the state is replied"`
	Encoding string                   `json:"encoding,omitempty" doc:"text, or base64 if the value is not UTF-8"`
	Reason   string                   `json:"reason,omitempty" doc:"Why there is no reply, such as the worker's last error"`
	Error    *control.ProblemDocument `json:"error,omitempty" doc:"In a list, instead of a state: why the outcome cannot be read"`

	ErrorReply *errorReply `json:"error_reply,omitempty" doc:"With the state rejected: the worker has replied with this error, and there is no dead letter"`
}

type errorReply struct {
	Type    string `json:"type" doc:"What callers distinguish errors by, such as not_found"`
	Message string `json:"message"`
}

type ticketList struct {
	Tickets []string `json:"tickets" nullable:"false" minItems:"1" maxItems:"10000" doc:"The ticket of each call"`
}

type callOutcomeList struct {
	Items []callOutcome `json:"items" nullable:"false" doc:"Calls that have ended, in any order. Ask again for the others"`
}

func (g *Gateway) registerReplies() {
	const (
		pending = "The status is 202 while the call is pending, and 200 in any other state."
		access  = " A credential that may only publish gets the outcomes of its own calls, and one that may consume gets all."
	)
	register(g, operation{
		id: callOperation, route: "POST /queues/{name}/call", tag: "messages", needs: token.Publish,
		summary: "Push a message and wait for its worker's reply", description: "The body is the value. " + pending,
		takes: bodies{binaryType: rawBytes()}, returns: bodies{jsonType: callOutcome{}}, pends: true,
	}, callQueue)
	register(g, operation{
		id: replyOperation, route: "GET /queues/{name}/reply", tag: "messages", needs: token.Publish,
		summary: "Get the outcome of a call", description: pending + access,
		returns: bodies{jsonType: callOutcome{}}, pends: true,
	}, getReply)
	register(g, operation{
		id: awaitOperation, route: "POST /queues/{name}/replies", tag: "messages", needs: token.Publish,
		summary: "Wait for the outcomes of many calls", description: "It responds once some calls have ended, and changes nothing." + access,
		takes: bodies{jsonType: ticketList{}}, returns: bodies{jsonType: callOutcomeList{}},
	}, awaitReplies)
}

// apply makes a record a call if any parameter is given. Its request has taken the time waited so far.
func (in Calling) apply(rec *client.Record, waited time.Duration) error {
	if in.KeepReply != "" {
		keep, err := control.ParseDuration(in.KeepReply)
		if err != nil || keep < batch.MinKeepReply || keep > batch.MaxKeepReply {
			return fmt.Errorf("keep_reply %.40q: want a duration from 1s to 30d", in.KeepReply)
		}
		*rec = rec.With(client.KeepReply(keep))
	}
	if in.ReplyFrom != "" {
		*rec = rec.With(client.ReplyFrom(in.ReplyFrom))
	}
	if in.ReplyWithin != "" {
		within, err := control.ParseDuration(in.ReplyWithin)
		switch {
		case err != nil || within <= 0 || within > batch.MaxSchedule:
			return fmt.Errorf("reply_within %.40q: want a positive duration up to %v", in.ReplyWithin, batch.MaxSchedule)
		case rec.TTL != 0:
			return errors.New("want either ttl or reply_within")
		case within <= rec.Delay:
			return errors.New("reply_within ends before the delay")
		}
		setDeadline(rec, within-waited)
	}
	return nil
}

// setDeadline gives a call the time that remains of its caller's deadline. If that is too little, the call is
// stored, and expires before it is due.
func setDeadline(rec *client.Record, left time.Duration) {
	*rec = rec.With(client.ReplyWithin(max(left, rec.Delay+time.Microsecond)))
}

func parseWait(text string) (time.Duration, error) {
	wait, err := control.ParseDuration(text)
	if err != nil || wait < 0 || wait > maxWait {
		return 0, badRequest("wait %.40q: want a duration from 0s to 60s", text)
	}
	return wait, nil
}

// record returns the call's message. Unless it has a ttl or reply_within, it expires when the wait ends.
func (in *callInput) record(c *call, wait time.Duration) (client.Record, error) {
	in.KeepReply = cmp.Or(in.KeepReply, client.DefaultKeepReply.String())
	rec, err := in.RecordParameters.record(c)
	switch {
	case err != nil:
		return rec, err
	case c.hasConditions():
		return rec, badRequest("a call takes no If-Match or If-None-Match")
	case isNDJSON(c.r.Header.Get("Content-Type")):
		return rec, badRequest("the body of a call is one value: push a batch with keep_reply instead")
	case c.r.URL.Query().Get("ttl") != "", in.ReplyWithin != "":
	case wait == 0: // as a TTL, it would mean none
		return rec, badRequest("a wait of 0s cannot be the message's TTL: give a ttl, or push with keep_reply")
	case wait <= rec.Delay:
		return rec, badRequest("the wait ends before the delay: give a ttl")
	default:
		setDeadline(&rec, wait-time.Since(c.began))
	}
	rec.Value = c.body
	return rec, nil
}

func callQueue(ctx context.Context, c *call, in *callInput) error {
	wait, err := parseWait(in.Wait)
	if err != nil {
		return err
	}
	rec, err := in.record(c, wait)
	if err != nil {
		return err
	}
	attempts, err := c.attempts(in.Sequenced)
	if err != nil {
		return err
	}
	if len(attempts) > 1 {
		return badRequest("a call takes one sequence")
	}
	if err := c.g.addReader(); err != nil { // before the push, so that a refusal stores nothing
		return err
	}
	defer c.g.removeReader()
	c.calling = true
	a, err := publishOne(ctx, c, rec, in.IdempotencyKey, attempts)
	if err != nil {
		return err
	}
	c.releaseBody()
	// The message is stored, so the caller must get its ticket whatever happens to the wait.
	ticket := a.Ticket()
	view := callOutcome{ID: ticket.ID().String(), Ticket: ticket.String(), State: string(client.CallPending)}
	ended, err := c.awaitCalls([]client.Ticket{ticket}, wait)
	if len(ended) == 0 && err == nil && wait > 0 {
		ended = c.pollOnce(ticket)
	}
	if len(ended) > 0 {
		var outcome callOutcome
		if outcome, err = viewOutcome(ended[0]); err == nil {
			view = outcome
		}
	}
	if e := client.AsError(err); e != nil && e.Code == code.NotFound && a.Duplicate {
		return code.New(code.Conflict, "the call repeats message %s, of which no outcome is kept for this credential", ticket.ID())
	}
	if err != nil {
		view.Reason = c.problem(err).Detail
	}
	return c.respondWithOutcome(view)
}

// pollOnce asks once for a call whose wait has ended, to learn the error of its last attempt. It returns
// nothing if the shard does not respond in time.
func (c *call) pollOnce(ticket client.Ticket) []callResult {
	ctx, cancel := context.WithTimeout(c.r.Context(), lastErrorPatience)
	defer cancel()
	reply, err := c.session.queue(c.log).PollReply(ctx, ticket)
	if _, stored := errors.AsType[*client.CallError](err); err != nil && !stored {
		return nil
	}
	return []callResult{{ticket, reply, err}}
}

func getReply(_ context.Context, c *call, in *replyInput) error {
	ticket, err := client.ParseTicket(in.Ticket)
	if err != nil {
		return err
	}
	wait, err := parseWait(in.Wait)
	if err != nil {
		return err
	}
	if err := c.g.addReader(); err != nil {
		return err
	}
	defer c.g.removeReader()
	result, err := c.resultOf(ticket, wait)
	if err != nil {
		return err
	}
	view, err := viewOutcome(result)
	if err != nil {
		return err
	}
	return c.respondWithOutcome(view)
}

// resultOf waits for one call. It reports the call as pending only if its shard does.
func (c *call) resultOf(ticket client.Ticket, wait time.Duration) (callResult, error) {
	if wait > 0 {
		ended, err := c.awaitCalls([]client.Ticket{ticket}, wait)
		if err != nil {
			return callResult{}, err
		}
		if len(ended) > 0 {
			return ended[0], nil
		}
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), requestTimeout)
	defer cancel()
	reply, err := c.session.queue(c.log).PollReply(ctx, ticket)
	return callResult{ticket, reply, err}, nil
}

func awaitReplies(ctx context.Context, c *call, in *awaitInput) error {
	wait, err := parseWait(in.Wait)
	if err != nil {
		return err
	}
	tickets, err := parseTickets(c.body)
	if err != nil {
		return err
	}
	if err := c.g.addReader(); err != nil {
		return err
	}
	defer c.g.removeReader()
	if _, err := c.session.client.Info(ctx, c.log); err != nil { // or each ticket would repeat a lookup that fails
		return err
	}
	c.clearReadDeadline()
	ended, err := c.awaitCalls(tickets, cmp.Or(wait, minWait))
	if err != nil {
		return err
	}
	list := callOutcomeList{Items: make([]callOutcome, len(ended))}
	for i, result := range ended {
		view, err := viewOutcome(result)
		if concernsRequest(err) {
			return err
		}
		if err != nil {
			view.Error = c.problem(err)
		}
		list.Items[i] = view
	}
	return c.ok(list)
}

// concernsRequest reports whether the error of one call's wait holds for all others too.
func concernsRequest(err error) bool {
	return errors.Is(err, code.Unauthenticated) || errors.Is(err, code.PermissionDenied) ||
		errors.Is(err, code.Closed) || errors.Is(err, code.Cancelled)
}

func parseTickets(body []byte) ([]client.Ticket, error) {
	tooMany := code.New(code.TooLarge, "the body exceeds the limit of %d tickets", maxAwaitedTickets)
	if len(body) > maxAwaitedTickets*maxTicketBytes {
		return nil, tooMany
	}
	var list ticketList
	if decodeJSON(body, &list) != nil || len(list.Tickets) == 0 {
		return nil, badRequest(`want a body such as {"tickets": ["0/17@3-9f2c41ab"]}`)
	}
	if len(list.Tickets) > maxAwaitedTickets {
		return nil, tooMany
	}
	tickets := make([]client.Ticket, len(list.Tickets))
	for i, text := range list.Tickets {
		ticket, err := client.ParseTicket(text)
		if err != nil {
			return nil, badRequest("tickets[%d]: %s", i, code.From(err).Message)
		}
		tickets[i] = ticket
	}
	return tickets, nil
}

// viewOutcome returns the result's error if that is not a state of the call. The view then only names the call.
func viewOutcome(r callResult) (callOutcome, error) {
	view := callOutcome{ID: r.ticket.ID().String(), Ticket: r.ticket.String()}
	failed, stored := errors.AsType[*client.CallError](r.err)
	switch {
	case stored && failed.State == client.CallErrored:
		// The API has no state for it. A caller that ignores error_reply takes this one as final.
		view.State, view.Reason = string(client.CallRejected), batch.ErrorText(failed.ErrorType, failed.Reason)
		view.ErrorReply = &errorReply{failed.ErrorType, failed.Reason}
	case stored:
		view.State, view.Reason = string(failed.State), failed.Reason
	case r.err != nil:
		return view, r.err
	case r.reply.Value == nil:
		view.State = stateAcked
	default:
		view.State = stateReplied
		view.Value, view.Encoding = viewBytes(r.reply.Value)
	}
	return view, nil
}

func (c *call) respondWithOutcome(view callOutcome) error {
	if view.State == string(client.CallPending) {
		return c.encode(http.StatusAccepted, jsonType, view)
	}
	return c.ok(view)
}

// explainMissing distinguishes a missing group or outcome from a missing queue, which has the same code.
func (c *call) explainMissing(e *code.Error, doc *control.ProblemDocument) {
	if e.Code != code.NotFound || !e.Details.Set.Has(code.DetailIndex) {
		return
	}
	switch c.operation {
	case callOperation, pushOperation, publishOperation:
		if !c.calling {
			doc.Errors = append(doc.Errors, control.Problem{Path: "group", Message: "no group selects the message"})
			doc.Remedy = "check the key, create a group that selects it, or change the queue's setting unmatched"
			return
		}
		doc.Errors = append(doc.Errors, control.Problem{Path: "group", Message: "no group would reply"})
		doc.Remedy = "create a group that receives the message, or check reply_from"
	case replyOperation, awaitOperation:
		doc.Errors = append(doc.Errors, control.Problem{Path: "ticket", Message: "no outcome is kept"})
		doc.Remedy = "check the ticket and the credential, or push with a longer keep_reply"
	}
}
