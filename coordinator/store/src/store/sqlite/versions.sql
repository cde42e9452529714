-- Which requests exclude each other on their chain: those with the same version. Empty for what an earlier build wrote.
ALTER TABLE held ADD COLUMN version BLOB;
