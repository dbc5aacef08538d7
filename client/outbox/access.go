// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"errors"
	"slices"
	"strings"
)

// accessSQL returns what keeps the transaction from settling rows, or might.
const accessSQL = `SELECT CASE
    WHEN current_setting('transaction_read_only') = 'on'
        OR NOT has_table_privilege('margay_outbox', 'DELETE')
        OR NOT has_column_privilege('margay_outbox', 'error', 'UPDATE') THEN 'privileges'
    WHEN row_security_active('margay_outbox') THEN 'policies'
    ELSE '' END`

// policiesSQL reports whether the role's policies let it read, update and delete every row. A policy hides
// rows without an error, so only the condition true proves that none is hidden.
const policiesSQL = `WITH policies AS (
    SELECT polcmd::text AS command, polpermissive AS permissive, pg_get_expr(polqual, polrelid) = 'true' AS always
    FROM pg_policy
    WHERE polrelid = 'margay_outbox'::regclass AND EXISTS (
        SELECT FROM unnest(polroles) r WHERE CASE WHEN r = 0 THEN true ELSE pg_has_role(r, 'USAGE') END))
SELECT bool_and(
    EXISTS (SELECT FROM policies WHERE command IN ('*', needed) AND permissive AND always)
    AND NOT EXISTS (SELECT FROM policies WHERE command IN ('*', needed) AND NOT permissive AND NOT always))
FROM unnest('{r,w,d}'::text[]) needed`

var (
	errCannotSettle = errors.New("the relay cannot delete rows: connect to the primary, " +
		"and grant SELECT, DELETE and UPDATE (error) on margay_outbox")
	errRowSecurity = errors.New("row security may hide rows from the relay: give its role BYPASSRLS, or run " +
		"CREATE POLICY relay ON margay_outbox TO role USING (true) and exempt the role from restrictive policies")
	errUnchanged = errors.New("a trigger, rule or policy of margay_outbox keeps rows unchanged: exempt the relay's role from it")
)

// checkAccess returns an error unless the transaction can see and settle every row.
func (t transaction) checkAccess(ctx context.Context) error {
	obstacle, err := queryValue[string](ctx, t, accessSQL)
	switch {
	case err != nil:
		return err
	case obstacle == "":
		return nil
	case obstacle == "privileges":
		return errCannotSettle
	}
	allowed, err := queryValue[bool](ctx, t, policiesSQL)
	if err == nil && !allowed {
		return errRowSecurity
	}
	return err
}

// needsOperator reports whether a failure of the database lasts until someone changes the database.
func needsOperator(err error) bool {
	var server interface{ SQLState() string }
	if !errors.As(err, &server) {
		return errors.Is(err, errCannotSettle) || errors.Is(err, errRowSecurity) || errors.Is(err, errUnchanged)
	}
	lasting := []string{
		"22",    // text that has no UTF-8 form
		"23",    // a foreign key or another constraint
		"42",    // a missing privilege, table or column
		"55000", // a publication without a replica identity
		"P0",    // an exception in a trigger
	}
	return slices.ContainsFunc(lasting, func(prefix string) bool { return strings.HasPrefix(server.SQLState(), prefix) })
}
