//! Combines the endpoints' views of many jobs. Each job is decided by itself, so endpoints that
//! differ about a recent transaction do not delay the others.

use crate::{
    driver::{Inclusion, Progress},
    rpc::{Answers, Endpoint, Endpoints, RpcError, too_few},
};

/// Returns the progress of `count` jobs. `view` reads all of them from one endpoint.
pub(crate) async fn agreed_progress<F>(
    endpoints: &Endpoints,
    count: usize,
    view: impl Fn(Endpoint) -> F + Sync,
) -> Result<Vec<Progress>, RpcError>
where
    F: Future<Output = Result<Vec<Progress>, RpcError>> + Send,
{
    if count == 0 {
        return Ok(Vec::new());
    }

    let Answers { values: views, errors } = endpoints.answers(view).await;
    let quorum = endpoints.quorum();
    if views.len() < quorum {
        return Err(too_few(views.len(), quorum, errors));
    }
    let of_job = |index| views.iter().filter_map(|view| view.get(index)).collect::<Vec<_>>();
    Ok((0..count).map(|index| combine(&of_job(index), quorum)).collect())
}

/// Returns the most advanced progress that a quorum supports.
fn combine(views: &[&Progress], quorum: usize) -> Progress {
    let payments: Vec<&Inclusion> = views.iter().filter_map(|view| payment_of(view)).collect();

    // From the most advanced one down.
    let mut candidates = Vec::new();
    for &view in views {
        match view {
            Progress::Final(_) => candidates.push(view.clone()),
            // A payment that even one endpoint sees rules out `Unpaid`, which invites a second payment.
            Progress::Unpaid(..) if payments.is_empty() => candidates.push(view.clone()),
            _ => {}
        }
    }
    candidates.extend(payments.into_iter().cloned().map(Progress::Included));
    candidates.push(Progress::Used);

    let is_supported = |candidate: &Progress| {
        views.iter().filter(|view| supports(view, candidate)).count() >= quorum
    };
    candidates.into_iter().find(is_supported).unwrap_or(Progress::Pending)
}

const fn payment_of(view: &Progress) -> Option<&Inclusion> {
    match view {
        Progress::Included(inclusion) | Progress::Final(inclusion) => Some(inclusion),
        _ => None,
    }
}

fn supports(view: &Progress, candidate: &Progress) -> bool {
    match (view, candidate) {
        (Progress::Final(seen), Progress::Final(claimed))
        | (Progress::Final(seen) | Progress::Included(seen), Progress::Included(claimed)) => {
            seen == claimed
        }
        // An expiry has no block of its own, so each endpoint names its latest final one.
        (Progress::Unpaid(problem, seen), Progress::Unpaid(claimed_problem, claimed)) => {
            problem == claimed_problem && seen.hash == claimed.hash && seen.block >= claimed.block
        }
        (_, Progress::Used) => *view != Progress::Pending,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::Problem;

    #[test]
    fn no_single_endpoint_decides() {
        use Progress::{Final, Included, Pending, Used};
        let at = Inclusion::without_transaction;
        let unpaid = |block| Progress::Unpaid(Problem::Expired, at(block));
        for (views, expected) in [
            ([Final(at(1)), Pending, Pending], Pending),
            ([unpaid(1), Pending, Pending], Pending),
            ([Final(at(1)), Included(at(1)), Pending], Included(at(1))),
            ([Final(at(1)), Final(at(2)), Pending], Used),
            ([unpaid(1), Final(at(1)), Final(at(1))], Final(at(1))),
            ([unpaid(9), unpaid(7), Pending], unpaid(7)),
            ([unpaid(9), unpaid(9), Included(at(1))], Used),
        ] {
            assert_eq!(combine(&views.each_ref(), 2), expected, "{views:?}");
        }
    }
}
