// Takes the place of a cluster's coordinator, with its certificate, and checks nothing: whatever refuses is a node.
import { fileURLToPath } from "node:url";
import grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import { until } from "./cluster.js";

/** A protocol version that the nodes support. */
const VERSION = 16;

/** @typedef {Record<string, any>} Frame */

export class Rogue {
  server = new grpc.Server();
  /** @type {Map<number, grpc.ServerDuplexStream<Frame, Frame>>} */
  links = new Map();
  /** By the number of the call, which begins at 1. @type {((answer: Frame) => void)[]} */
  waiting = [() => {}];

  /** @param {import("./cluster.js").Cluster} cluster */
  async takeOver(cluster) {
    await cluster.killCoordinator();
    const includeDirs = [fileURLToPath(new URL("../../../proto/proto", import.meta.url))];
    const service = loadSync("quorate/v1/link.proto", { includeDirs, longs: Number })["quorate.v1.NodeLink"];
    this.server.addService(/** @type {grpc.ServiceDefinition} */ (service), { Link: this.greet });
    const identity = { cert_chain: cluster.read("c/coordinator/tls.pem"), private_key: cluster.read("c/coordinator/tls.key") };
    const address = String(/127\.0\.0\.1:\d+/.exec(String(cluster.read("c/cluster.toml"))));
    const credentials = grpc.ServerCredentials.createSsl(null, [identity]);
    await until(() => new Promise((bound) => this.server.bindAsync(address, credentials, (error) => bound(!error))));
    await until(() => this.links.size === 3);
  }

  /** @param {grpc.ServerDuplexStream<Frame, Frame>} link */
  greet = (link) => {
    let node = 0;
    link.on("data", (frame) => {
      if (frame.hello) {
        node = frame.hello.index;
        link.write({ version: 1, challenge: { version: VERSION, nonce: Buffer.alloc(32, 7) } });
      } else if (frame.helloProof) this.links.set(node, link);
      else this.waiting[frame.callId]?.(frame);
    });
  };

  /** @param {number[]} nodes @param {Frame} body @returns {Promise<Frame[]>} */
  ask(nodes, body) {
    /** @param {number} node */
    const one = (node) => new Promise((hear) => this.links.get(node)?.write({ version: VERSION, callId: this.waiting.push(hear) - 1, ...body }));
    return Promise.all(nodes.map(one));
  }

  /** Asks nodes for their shares. @param {number[]} nodes @param {Buffer} keyId @param {Buffer} signedIntent @param {Buffer[]} approvals */
  async sign(nodes, keyId, signedIntent, approvals) {
    const receipts = (await this.ask(nodes, { announce: { signedIntent } })).map((frame) => frame.receipt.signedReceipt);
    const commitments = (await this.ask(nodes, { prepare: { keyId, count: 1 } })).map((frame) => frame.commitments.envelopes[0]);
    return this.ask(nodes, { sign: { signedIntent, approvals, receipts, commitments, attempt: 1 } });
  }
}
