-- Unless it is named, pg_temp is searched first: `ledger_append` then wrote to a temporary table of
-- its caller, and ran that table's triggers as the owner.

ALTER FUNCTION ledger_append SET search_path = pg_catalog, public, pg_temp;
