//! The gRPC service `Readings`: the nodes' signed transaction summaries, for approvers to verify.

use quorate_policy::tally::Verdict;
use quorate_proto::v1::{self, readings_server::Readings};
use tonic::{Request, Response, Status};

use super::{Api, quorate::request_id};

#[tonic::async_trait]
impl Readings for Api {
    async fn get_readings(
        &self,
        request: Request<v1::RequestQuery>,
    ) -> Result<Response<v1::ReadingList>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let id = request_id(&request.into_inner().request_id)?;
        let readings = calls.summaries(id).await?;
        let signed = readings.nodes().iter().filter_map(|node| node.signed.as_ref());
        let signed = signed.map(|signed| v1::SignedReading {
            text: signed.text(),
            signature: signed.signature().to_vec().into(),
        });
        Ok(Response::new(v1::ReadingList {
            readings: signed.collect(),
            set_aside: readings.having(Verdict::SetAside).map(u32::from).collect(),
            sign_headlines: readings.sign_headlines(),
        }))
    }
}
