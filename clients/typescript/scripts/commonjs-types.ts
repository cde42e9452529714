// Copies the declarations into a CommonJS folder. Node can `require` the ES modules, but with `"module": "node16"`
// TypeScript refuses their declarations in a CommonJS file.

import { cpSync, writeFileSync } from "node:fs";

cpSync("dist/src", "dist/commonjs-types", { recursive: true, filter: (path) => !path.endsWith(".js") });
writeFileSync("dist/commonjs-types/package.json", '{ "type": "commonjs" }\n');
